# Load for GFS2 on nodes 1 and 2 that needs new locks all the time, and verifies its data.
#
#   churn.pl write     on both nodes, until /run/stop exists; notes each round in /share/written/churn.NODE
#   churn.pl verify    afterwards: reads all files, and prints the rounds of both nodes
#
# In a round a node writes a file that stays and one that it removes, counts the round in a shared file under flock, and reads
# the next files of the other node. Sizes vary, and so do the distances between inode numbers.
use strict;
use warnings;
use Fcntl qw(:DEFAULT :flock);
use IO::Handle;
use Time::HiRes "time";

my $root = "/gfs2/churn";
my $per_directory = 100;

sub directory { my ($node, $round) = @_; "$root/$node." . int($round / $per_directory) }
sub path { my ($node, $round) = @_; directory($node, $round) . "/$round" }
sub content { my ($node, $round) = @_; "node $node, round $round\n" x (25 << $round % 6) }

sub create {
  my ($path, $content) = @_;
  sysopen my $f, $path, O_WRONLY | O_CREAT | O_EXCL or die "$path: $!";
  (syswrite($f, $content) // -1) == length $content && close $f or die "$path: $!";
}

sub compare {
  my $path = path(@_);
  sysopen my $f, $path, O_RDONLY or die "$path: $!";
  defined sysread $f, my $got, 1 << 16 or die "$path: $!";
  $got eq content(@_) or die "$path: wrong content";
}

# The shared file has the rounds of both nodes.
sub rounds {
  my ($f) = @_;
  sysseek $f, 0, 0;
  defined sysread $f, my $text, 99 or die "rounds: $!";
  (undef, split " ", $text || "0 0");
}

sub write_files {
  my $node = $ENV{NODE};
  my ($other, $compared) = (3 - $node, 0);
  mkdir $root or $!{EEXIST} or die "$root: $!";
  sysopen my $shared, "$root/rounds", O_RDWR | O_CREAT or die "rounds: $!";
  open my $noted, ">", "/share/written/churn.$node" or die $!;
  $noted->autoflush;
  my ($last, $longest) = (time, 0);
  for (my $round = 1; !-e "/run/stop"; $round++) {
    my $path = path($node, $round);
    -d directory($node, $round) or mkdir directory($node, $round) or die "$path: $!";
    create("$path.tmp", content($node, $round + 1));
    create($path, content($node, $round));
    unlink "$path.tmp" or die "$path.tmp: $!";

    flock $shared, LOCK_EX or die "rounds: $!";
    my @rounds = rounds($shared);
    $rounds[$node]++ == $round - 1 or die "the other node has overwritten the count of round $round";
    sysseek $shared, 0, 0;
    syswrite $shared, "@rounds[1, 2]\n" or die "rounds: $!";
    flock $shared, LOCK_UN or die "rounds: $!";

    # Only a few: the other node writes its delegated files faster than this one reads them, so a round might never end.
    for (1 .. 3) { compare($other, ++$compared) if $compared < $rounds[$other] }
    print $noted "$round\n";
    $longest = time - $last if time - $last > $longest;
    $last = time;
  }
  printf "node%d read %d files of node%d; its longest round took %.1f s\n", $node, $compared, $other, $longest;
}

sub verify_files {
  sysopen my $shared, "$root/rounds", O_RDONLY or die "rounds: $!";
  my @rounds = rounds($shared);
  for my $node (1, 2) { compare($node, $_) for 1 .. $rounds[$node] }
  print "@rounds[1, 2]\n";
}

my %commands = (write => \&write_files, verify => \&verify_files);
($commands{$ARGV[0] // ""} or die "usage: churn.pl write|verify\n")->();
