# reset.pl kernel|servers: in a node, resets the node daemon's TCP connections with the kernel's DLM, or those to the lock servers. Unread
# data is lost. It fails unless there was one to the DLM master, or to a lock server. User-Mode Linux has neither `ss --kill` nor nftables for IPv4.
use strict;
use Socket;

my ($pidfd_open, $pidfd_getfd) = (434, 438);
my ($which, $found) = (shift, 0);
open my $file, "<", "/run/gulm/pid" or die $!;
my $pid = 0 + <$file>;
my $process = syscall $pidfd_open, $pid, 0;
die "process $pid: $!" if $process < 0;

sub address { $_[0] && sockaddr_family($_[0]) == AF_INET ? inet_ntoa((unpack_sockaddr_in $_[0])[1]) : "" }

for my $number (map { readlink =~ /^socket:/ ? /(\d+)$/ : () } glob "/proc/$pid/fd/*") {
  my $fd = syscall $pidfd_getfd, $process, 0 + $number, 0;
  next if $fd < 0; # closed meanwhile
  open my $socket, "+<&=", $fd or die $!;
  my ($own, $peer) = (address(getsockname $socket), address(getpeername $socket));
  next if $peer !~ ($which eq "kernel" ? qr/^127\.71\./ : qr/^10\.9\.\d\.10\d$/);
  connect $socket, pack "S x14", AF_UNSPEC or die "reset: $!";
  $found++ if $which ne "kernel" || $own eq "127.71.0.1";
}
exit !$found;
