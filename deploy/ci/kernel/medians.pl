# medians.pl ROWS prints the table of the story sharing, from lines of: file system|workload|files|dlm_master|seconds|log entries
use strict;

my (@rows, %seconds, %entries);
while (<>) {
  my ($row, $files, $mode, $time, $count) = /^(.*\|(\d+))\|(\w+)\|([\d.]+)\|(\d+)$/ or die "not a row: $_";
  push @rows, $row if !$seconds{$row};
  push @{$seconds{$row}{$mode}}, $time;
  push @{$entries{$row}{$mode}}, $count / $files;
}

sub median {
  my @sorted = sort { $a <=> $b } @{shift // return "-"};
  sprintf "%.2f", ($sorted[$#sorted / 2] + $sorted[@sorted / 2]) / 2;
}

my $format = "%-5s  %-54s %6s %9s %7s %9s %7s\n";
printf "\n%68s %17s %17s\n$format", "", "entries per file", "seconds", "", "", "files", (qw(servers nodes)) x 2;
for my $row (@rows) {
  printf $format, split(/\|/, $row), map { median $_ } map { @{$_->{$row}}{qw(servers nodes)} } \%entries, \%seconds;
}
