# Talks to Dovecot's imap program, with a mailbox on a shared file system.
#   imap.pl create FS  creates the mailbox
#   imap.pl write FS   appends messages until /run/stop exists, deletes every fourth, and notes what Dovecot has confirmed
#   imap.pl verify FS  compares the mailbox with the notes of all nodes
use strict;
use IO::Handle;
use IPC::Open2;

my ($action, $fs) = @ARGV;
my $node = $ENV{NODE};
open STDERR, ">>", "/share/dovecot.$fs.$node.log" or die $!;
my $pid = open2(my $from, my $to, qw(setpriv --reuid nobody --regid nogroup --clear-groups env -i USER=nobody), "HOME=/$fs/mail", "/usr/lib/dovecot/imap");
<$from> =~ /PREAUTH/ or die "no greeting";

sub ask {
	my $reply = "";
	print $to "a $_[0]\r\n";
	while (my $line = <$from>) {
		$reply .= $line;
		return $reply if $line =~ /^a OK/;
		die "$_[0]: $line" if $line =~ /^a (NO|BAD)/;
	}
	die "imap has ended: $reply";
}
sub message { "Subject: $_[0]\r\n\r\n" . "text of $_[0]\r\n" x 150 }

ask("SELECT INBOX");
if ($action eq "write") {
	open my $noted, ">>", "/share/written/mail.$fs.$node" or die $!;
	$noted->autoflush;
	for (my $i = 1; !-e "/run/stop"; $i++) {
		my $text = message("$node.$i");
		my ($uid) = ask("APPEND INBOX {" . length($text) . "+}\r\n$text") =~ /APPENDUID \d+ (\d+)/ or die "no UID";
		print $noted "$uid $node.$i ", $i % 4 ? "kept" : "doomed", "\n";
		if ($i % 4 == 0) {
			ask("UID STORE $uid +FLAGS.SILENT (\\Deleted)");
			ask("UID EXPUNGE $uid");
			print $noted "$uid $node.$i deleted\n";
		}
		select undef, undef, undef, 0.2;
	}
} elsif ($action eq "verify") {
	my (%name, %state, %found, @faults);
	for my $file (glob "/share/written/mail.$fs.?") {
		open my $in, "<", $file or die $!;
		while (<$in>) {
			my ($uid, $name, $state) = split;
			push @faults, "UID $uid was given twice" if ($name{$uid} //= $name) ne $name;
			$state{$uid} = $state;
		}
	}
	my $all = ask("UID FETCH 1:* (BODY.PEEK[])");
	$found{$1} = substr $all, pos $all, $2 while $all =~ /FETCH \(UID (\d+) BODY\[\] \{(\d+)\}\r\n/g;
	for my $uid (keys %name) {
		push @faults, "UID $uid is lost or changed" if $state{$uid} eq "kept" && $found{$uid} ne message($name{$uid});
		push @faults, "UID $uid has returned" if $state{$uid} eq "deleted" && exists $found{$uid};
	}
	printf "%d confirmed, %d present, %d faults @faults\n", scalar(keys %name), scalar(keys %found), scalar @faults;
	exit 1 if @faults || !%name;
}
ask("LOGOUT");
waitpid $pid, 0;
