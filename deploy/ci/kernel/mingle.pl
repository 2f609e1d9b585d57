# mingle.pl write USER NODES PAUSE   until /run/enough exists: appends a synced record, and verifies another node's newest file and records
# mingle.pl verify USER NODES        verifies the synced records of all nodes
# It creates no file after its first record, so a crash leaks no block (see only_leaks in users.sh).
use strict;
use Fcntl;
use IO::Handle;

my ($action, $user, $nodes, $pause) = @ARGV;
my $own = $ENV{NODE};

sub slurp { open my $file, "<", $_[0] or die "$_[0]: $!"; local $/; scalar <$file> }
sub synced { my $path = "/share/written/$_[0]"; -e $path && (slurp($path) =~ /^(\d+)\n/mg)[-1] || 0 }
sub record { sprintf "%07d\n", shift }

sub verify {
  my $node = shift;
  my ($files, $records) = (synced("$user.$node"), synced("$user-records.$node"));
  die "$user: file $files of node $node is wrong" if $files && slurp("/$user/$node.$files") ne "$files\n";
  die "$user: node $node has synced $records records, and some are missing"
    if $records && index(slurp("/$user/records.$node"), join "", map { record $_ } 1 .. $records) != 0;
}

if ($action eq "verify") { verify $_ for 1 .. $nodes; exit }

my $count = synced "$user-records.$own";
sysopen my $file, "/$user/records.$own", O_WRONLY | O_CREAT or die $!;
sysseek $file, $count * length record(0), 0 or die $!;
open my $noted, ">>", "/share/written/$user-records.$own" or die $!;
until (-e "/run/enough") {
  syswrite $file, record(++$count) and $file->sync and syswrite $noted, "$count\n" or die "$user: $!";
  verify 1 + ($own + $count % ($nodes - 1)) % $nodes;
  select undef, undef, undef, $pause;
}
