#!/usr/bin/perl
# DBD::Pg at a console; run by drivers.t.  Prints a line for each check: "ok NAME"
# or "not ok NAME: why".
use strict;
use warnings;
use DBI;

sub check
{
	my ($name, $got, $want) = @_;
	$got = defined $got ? $got : 'undef';
	print $got eq $want ? "ok $name\n" : "not ok $name: got $got, want $want\n";
}

# rows as "a,b;c,d"
sub rows
{
	return join ';', map { join ',', @$_ } @{$_[0]};
}

my $dbh = DBI->connect('dbi:Pg:', undef, undef, {AutoCommit => 1, RaiseError => 1, PrintError => 0});

check('table_info', rows([grep { $_->[0] eq 'keys' }
		map { [$_->{TABLE_NAME}, $_->{TABLE_TYPE}] } @{$dbh->table_info(undef, 'public', '%', undef)->fetchall_arrayref({})}]),
	'keys,TABLE');
check('column_info', rows([map { [$_->{COLUMN_NAME}, $_->{TYPE_NAME}] }
			@{$dbh->column_info(undef, 'public', 'lease_keys', '%')->fetchall_arrayref({})}]),
	'lease,bigint;key,text');
check('primary_key', scalar(my @none = $dbh->primary_key(undef, 'public', 'keys')), 0);

my $sth = $dbh->prepare('SELECT key, value FROM keys WHERE key > ? AND version = ?');
for my $round (1 .. 3)    # from the second on the statement has a name
{
	$sth->execute('/app/a', 1);
	check("parameters, round $round", rows($sth->fetchall_arrayref), '/app/b,two;/app/c,three');
}
check('a key that app may not read', rows($dbh->selectall_arrayref('SELECT * FROM keys WHERE key = ?', undef, '/other')), '');

check('an error', eval { $dbh->do('SELECT * FROM nothing'); 1 } ? 'none' : $dbh->state, '42P01');
check('a write without the right to it', eval { $dbh->do(q(PUT '/other' 'x')); 1 } ? 'none' : $dbh->state, '42501');

$dbh->begin_work;
$dbh->do('DECLARE part CURSOR FOR SELECT key FROM keys');
check('a cursor on the server', rows($dbh->selectall_arrayref('FETCH 2 FROM part')), '/app/a;/app/b');
$dbh->rollback;
check('ping', $dbh->ping > 0, 1);
$dbh->disconnect;
print "# DBD::Pg $DBD::Pg::VERSION\n";
