use v5.36;
use lib '/usr/share/request-tracker5/lib';
use RT -init;
use Test::More;

my $root = RT::CurrentUser->new('root');

sub ticket ($subject, $text, @fields) {
    my $ticket = RT::Ticket->new($root);
    my $message = MIME::Entity->build(Data => $text);
    ok scalar $ticket->Create(Queue => 'General', Subject => $subject, MIMEObj => $message, @fields);
    return $ticket;
}

sub found ($query) {
    my $tickets = RT::Tickets->new($root);
    $tickets->FromSQL($query);
    $tickets->OrderByCols({FIELD => 'Requestor.EmailAddress'}, {FIELD => 'Created'});
    return scalar $tickets->ItemsArrayRef->@*;
}

if ($ARGV[0] eq 'write') {
    my $fence = ticket('Fence', 'The goats are escaping', Requestor => "hand$ENV{NODE}\@farm.test");
    my $posts = ticket('Posts', 'Buy oak', DependedOnBy => $fence->id, Owner => 'root');
    ok scalar $posts->Comment(Content => 'Delivered', TimeTaken => 30);
    ok scalar $posts->SetStatus('resolved');
}
else {
    is found("Content LIKE 'goat'"), 3;
    is found("Requestor.EmailAddress LIKE 'HAND1' AND Status = '__Active__'"), 1;
    is found("Owner = 'root' AND TimeWorked > 0 AND DependedOnBy IS NOT NULL AND Resolved > 'yesterday'"), 3;
    require RT::Report::Tickets;
    my $report = RT::Report::Tickets->new($root);
    $report->SetupGroupings(Query => 'id > 0', GroupBy => ['Status', 'Created.Annually'], Function => ['COUNT', 'AVG(Created-LastUpdated)']);
    is scalar $report->ItemsArrayRef->@*, 2;
}
done_testing;
