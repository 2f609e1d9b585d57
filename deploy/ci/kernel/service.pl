# Locks each file whose name comes through /story/ask, keeps it open, and writes the result to /story/answer.
use strict;
use warnings;
use Errno;
use Fcntl;

my @files;
my $whole = pack "s s x4 q q i x4", F_WRLCK, 0, 0, 0, 0;
while (1) {
	open my $ask, "<", "/story/ask" or die $!;
	my $path = <$ask> // next;
	close $ask;
	chomp $path;
	my $file;
	my $locked = open($file, ">>", $path) && fcntl($file, F_SETLK, $whole);
	my $result = $locked ? "granted" : (sort grep { $!{$_} } keys %!)[0];
	push @files, $file;
	open my $answer, ">", "/story/answer" or die $!;
	print $answer "$result\n";
	close $answer or die $!;
}
