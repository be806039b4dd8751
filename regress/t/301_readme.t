# README lists the packages that a build by hand needs: those of src/tools/packages.sh.
# Files, sections and tests that documents and comments cite exist.
use strict;
use warnings;
use Test::More;
use Claviger::Server;

my $top = $Claviger::Server::TOP;
my ($status, $packages) = Claviger::Server->run('bash', '-c', ". $top/src/tools/packages.sh && echo \$PACKAGES_BUILD");
open(my $file, '<', "$top/README") or die "README: $!";
my $readme = do { local $/; <$file> };
my @packages = split ' ', $packages;
ok(@packages > 5, 'packages.sh names packages') or diag $packages;
my @missing = grep { $readme !~ /(?<![\w-])\Q$_\E(?![\w-])/ } @packages;
is("@missing", '', 'README has all of them');

sub text {
	open(my $in, '<', $_[0]) or die "$_[0]: $!";
	local $/;
	return <$in> // '';
}

# the numbers of a page's sections
sub sections {
	return { map { $_ => 1 } text("$top/doc/reference/$_[0]") =~ /^## (\d+)\./mg };
}

chdir $top or die "$top: $!";
my ($cited, @gone) = (0);
for my $path (split /\n/, `find README doc regress src -type f \\( -name '*.[ch]' -o -name '*.md' -o -name 'README' -o -name operations \\)`) {
	my $text = text($path);
	if ($path =~ /README$|^doc/) {
		(my $directory = $path) =~ s{[^/]*$}{};
		push @gone, "$path: $_" for grep { !-e "$directory$_" } $text =~ /\]\(([^)#:]+)\)/g;
		push @gone, "$path: $_" for grep { !-e } $text =~ m{(?<![\w/.-])((?:doc|regress|src)/[\w/.-]*\w)\b(?!/?[*])}g;
	}
	if ($path =~ /^doc/) {
		push @gone, "$path: $_" for grep { !-e "regress/t/$_" } $text =~ /`(\d{3}_\w+\.t)`/g;
		while ($text =~ /`(t_\w+)`(?:: ((?:`\w+`(?:, )?)+))?/g) {
			my ($program, $tests) = ($1, $2 // '');
			my $source = -e "regress/unit/$program.c" ? text("regress/unit/$program.c") : '';
			push @gone, map { "$path: $program $_" } grep { $source !~ /^(?:test_)?$_\(/m } $tests =~ /\w+/g, $source ? () : 'main';
		}
	}
	while ($text =~ m{doc/reference/([a-z-]+\.md)((?:,? (?:and |to )?\d+\b)*)}g) {
		my ($page, $numbers) = ($1, $2);
		$cited++;
		push @gone, "$path: $page $_" for -e "doc/reference/$page" ? grep { !sections($page)->{$_} } $numbers =~ /\d+/g : '';
	}
}
ok($cited > 20, 'comments cite doc/reference') or diag $cited;
is(join("\n", @gone), '', 'each cited file, section and test exists');
my $index = text('doc/index.md');
is(join(' ', grep { $_ ne 'index.md' && $index !~ /\(\Q$_\E\)/ } map { s{^doc/}{}r } glob 'doc/*.md'), '', 'doc/index.md lists each chapter');
done_testing();
