use Mojo::Base -strict, -signatures;
use Minion;
use Test::More;

my $minion = Minion->new(Pg => $ENV{URL});
$minion->add_task(square => sub ($job, $n) { $job->note($n % 2 ? 'odd' : 'even', $n); $job->finish($n * $n) });
$minion->add_task(burst => sub { die "the pipe has burst\n" });

if ($ARGV[0] eq 'enqueue') {
    my @parents = map { $minion->enqueue(square => [$_], {priority => $_ % 3, expire => 3600}) } 1 .. 30;
    $minion->enqueue(burst => [], {parents => \@parents});
    ok $minion->lock('valve', 3600);
    is $minion->stats->{inactive_jobs}, 31;
}
elsif ($ARGV[0] eq 'work') {
    $minion->perform_jobs_in_foreground;
    ok !$minion->lock('valve', 3600);
}
else {
    $minion->perform_jobs_in_foreground;
    my $total = 0;
    $minion->jobs({states => ['finished']})->each(sub { $total += $_->{result} });
    is $total, 9455;
    is $minion->jobs({notes => ['odd', 'absent']})->total, 15;
    my $failed = $minion->jobs({states => ['failed']})->next;
    like $failed->{result}, qr/burst/;
    ok $minion->job($failed->{id})->retry({delay => 3600});
    is $minion->stats->{delayed_jobs}, 1;
    is scalar $minion->history->{daily}->@*, 24;
    ok $minion->unlock('valve');
    $minion->repair;
    $minion->backend->pg->migrations->migrate(0)->migrate;
    # The prepared statements of the first connection name a type that was dropped.
    is(Minion->new(Pg => $ENV{URL})->jobs->total, 0);
}
done_testing;
