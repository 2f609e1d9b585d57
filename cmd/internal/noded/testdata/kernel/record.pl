#!/usr/bin/perl
# Repeats the commands of a recording on the running kernel, and prints them with its answers, for TestSimKernel_Contract:
#
#   perl record.pl DEVICE <linux-6.12.txt >new.txt
#
# Run it as root in a fresh virtual machine with the modules dlm and gfs2, configfs, and no node daemon. DEVICE comes from
# mkfs.gfs2 -t sim:gfs -j 2, and is mounted at /mnt.
my $device = shift or die "usage: perl record.pl DEVICE <RECORDING\n";
my ($O_RDWR, $O_NONBLOCK, $F_SETLKW, $F_WRLCK, $F_UNLCK) = (2, 04000, 7, 1, 2);
socket(my $uevents, 16, 2 | $O_NONBLOCK, 15) or die "netlink: $!";
bind($uevents, pack("Sx2LL", 16, 0, 1)) or die "netlink: $!";
sysopen(my $kmsg, "/dev/kmsg", $O_NONBLOCK) or die "/dev/kmsg: $!";
sysopen(my $plocks, "/dev/dlm_plock", $O_RDWR | $O_NONBLOCK) or die "/dev/dlm_plock: $!";
my ($child, $plock);

sub result { $_[0] ? "ok" : lc $! }
sub put { my $f; result(sysopen($f, $_[0], 1) && syswrite($f, $_[1])) }
sub drain { my (@all, $one); push @all, $one while sysread($_[0], $one, 8192); @all }
sub spawn { $child = fork or do { $_[0]->(); exit }; "ok" }

my %commands = (
	mkdir => sub { result(mkdir $_[0]) },
	rmdir => sub { result(rmdir $_[0]) },
	ls => sub { opendir(my $d, $_[0]) or return lc $!; join " ", sort grep { !/^\./ && -d "$_[0]/$_" } readdir $d },
	read => sub { open(my $f, "<", $_[0]) or return lc $!; <$f> =~ s/\s+$//r },
	write => \&put,
	address => sub { put($_[0], pack("Sx2C4x120", 2, split /\./, $_[1])) },
	mount => sub { spawn(sub { exec "mount", "-t", "gfs2", $device, "/mnt" }) },
	umount => sub { spawn(sub { exec "umount", "/mnt" }) },
	events => sub { join "; ", map { m{^(o\w+line)\@(/kernel/dlm/[^\0]*)} ? "$1 $2" : () } drain($uevents) },
	log => sub { join "; ", map { /;dlm: gfs: (.*)/ } drain($kmsg) },
	# A process locks bytes 1 and 2, unlocks them, locks them again, and exits.
	fcntl => sub {
		spawn(sub { open(my $f, "+>", "/mnt/file") or die; fcntl($f, $F_SETLKW, my $l = pack("ssx4qqx8", $_, 0, 1, 2)) for $F_WRLCK, $F_UNLCK, $F_WRLCK });
	},
	interrupt => sub { result(kill "TERM", $child) },
	# The process, the inode and the owner are zeroed.
	plock => sub { sysread($plocks, $plock, 64) ? unpack("H*", pack("a16x4a12x8a16x8", unpack("a16x4a12x8a16", $plock))) : "" },
	answer => sub { result(syswrite $plocks, $plock) },
);

$| = 1;
for (map { s/ *(\|.*)?\n//r } <STDIN>) {
	my ($name, @arguments) = split;
	print("$_\n"), next if /^(#|$)/;
	print "$_ | " . $commands{$name}->(@arguments) =~ s/^$/none/r . "\n";
	select(undef, undef, undef, /umount|event_done 0/ ? 8 : /mount|event_done/ ? 2 : 0.15);
}
