/*
 * grammar.y
 *    PostgreSQL's queries, and administration in PostgreSQL's and etcd's words.
 *
 * A query is checked and written in SQLite's dialect while it is parsed, bottom up.
 * The scanner gives FROM before the select list, so each name can be resolved at
 * once.  Any other statement becomes fields of a Statement, checked by statement.c.
 *
 * A grammar is one file for bison, so this one is longer than others.  It says what the
 * statements look like, and leaves the rest to the functions that it calls.
 *
 * An error in an action is noted in the parser, and the action goes on with any
 * valid result; the scanner then ends the parse. So no action has to look for
 * errors of another.
 */
%{
#include "server.h"

/* this layer and below */
#include "lex.h"
#include "sqlhint.h"
#include "statement.h"

/* A rule begins where its first part does. */
#define YYLLOC_DEFAULT(current, rhs, n) \
	((current) = (n) > 0 ? YYRHSLOC(rhs, 1) : YYRHSLOC(rhs, 0))

/* parentheses and lists that are open at the same time */
#define YYMAXDEPTH 5000

static void grammar_error(const GRAMMAR_LTYPE *location, Parser *p, const char *message);
%}

%define api.pure full
%define api.prefix {grammar_}
%define api.location.type {uint32_t}
%locations
%param {Parser *p}
/* bison counts errors in yynerrs but never reads it, and compilers warn */
%initial-action { @$ = 0; (void) yynerrs; }
%expect 0

%union
{
	const char *name;
	Bytes		string;
	uint32_t	number;
	bool		flag;
	Text		text;
	Expr	   *expr;
	ExprList   *list;
	Query	   *query;
	NameList   *names;
	CaseExpr   *when;
	Sort	   *sort;
	Alias		alias;
	Limits		limits;
	From		from;
	NamedQuery *with;
}

%token <name> NAME NUMBER OPERATOR_NAME SESSION_WORD
%token <string> STRING
%token <number> PARAMETER
%token SELECT_LIST FROM_END TYPECAST BRACKETS LESS_EQUAL GREATER_EQUAL NOT_EQUAL

/* words of queries */
%token SELECT WITH VALUES TABLE FROM WHERE GROUP BY HAVING ORDER LIMIT OFFSET RECURSIVE AS DISTINCT
%token ALL ANY UNION INTERSECT EXCEPT CASE WHEN THEN ELSE END_ AND OR NOT IS ISNULL NOTNULL NULL_
%token TRUE_ FALSE_ IN LIKE ILIKE SIMILAR ESCAPE BETWEEN COLLATE JOIN LEFT RIGHT FULL INNER CROSS
%token NATURAL OUTER LATERAL ON USING ASC DESC FOR ARRAY EXISTS CAST EXTRACT SUBSTRING POSITION TRIM
%token OPERATOR FILTER OVER PARTITION BOTH LEADING TRAILING PRECISION VARYING WITHOUT

/* first words of other statements */
%token COPY DECLARE FETCH CLOSE DEALLOCATE DISCARD BEGIN_ START COMMIT ROLLBACK SET RESET SHOW CREATE
%token ALTER DROP GRANT REVOKE AUTH EXPLAIN SUGGEST PUT GET DELETE KILL COMPACT CHECKPOINT RELOAD
%token FINALIZE SAVEPOINT RELEASE UNLISTEN DUMP APPLY MANAGE ASSERT LOGOUT REINSTATE RESTORE UNDO VERBOSE

/* words of administration; those of "name" are names elsewhere */
%token <name> LOGIN RETAIN
%token <name> CERTIFICATE SERIAL ISSUER
%token TO USER ROLE IF ONLY
%token <name> PASSWORD NOLOGIN RATE KEY PREFIX RANGE KEYS ENABLE DISABLE ACCESS WHO CAN CANNOT SYSTEM SESSION TOKEN UPGRADE
%token <name> SECRET

/* queries */
%type <query> query query_in_parentheses select_part select select_head union_head sorted_query
%type <query> query_with_tail
%type <with> with with_head
%type <limits> limits
%type <sort> sorts sort sorted
%type <flag> distinct descending is_all recursive
%type <name> nulls
%type <list> columns column list rows row group
%type <expr> where having
%type <from> tables table joined
%type <number> join_kind
%type <alias> alias optional_alias
%type <names> names optional_names

/* expressions */
%type <expr> expr value call case_value otherwise limit_value fetch_first
%type <when> whens
%type <name> function_name type_name long_type_name comparison any_operator trim_side is_what
%type <number> type
%type <flag> not
%type <text> filter over partition

/* administration */
%type <name> name account setting copy_word declare_word savepoint
%type <name> rate_limit
%type <flag> user_or_role
%type <string> setting_value setting_item
%type <names> accounts words optional_words copy_options copy_words declare_words

%left JOIN CROSS LEFT RIGHT FULL INNER NATURAL
%left UNION EXCEPT
%left INTERSECT
%left OR
%left AND
%precedence NOT
%nonassoc IS ISNULL NOTNULL
%nonassoc '<' '>' '=' LESS_EQUAL GREATER_EQUAL NOT_EQUAL
%left OPERATOR_NAME OPERATOR
%left '+' '-'
%left '*' '/' '%'
%left '^'
%precedence COLLATE
%precedence SIGN
%precedence '['
%precedence ')'
%precedence TYPECAST

%%

text:
	statement semicolons
;

semicolons:
	%empty
	| semicolons ';'
;

statement:
	%empty							{ statement_is(p, STATEMENT_EMPTY, ""); }
	| query							{ statement_is(p, STATEMENT_SELECT, "SELECT"); query_finish(p, $1); }
	| query_in_parentheses			{ statement_is(p, STATEMENT_SELECT, "SELECT"); query_finish(p, $1); }
	| COPY query_in_parentheses NAME NAME copy_options
		{
			statement_copy(p, @3, $3, $4, $5);
			query_finish(p, $2);
		}
	| COPY NAME NAME NAME copy_options
		{
			statement_copy(p, @3, $3, $4, $5);
			query_finish(p, from_table_query(p, @2, NULL, $2));
		}
	| DECLARE NAME declare_words FOR query
		{
			statement_is(p, STATEMENT_DECLARE, "DECLARE CURSOR");
			statement_check_words(p, @3, $3, "asensitive insensitive no scroll cursor with without hold");
			statement_name(p, $2);
			query_finish(p, $5);
		}
	| session_statement
	| user_statement
	| file_statement
	| server_statement
;

/* ==== queries ==== */

query:
	select
	| query_with_tail
	| with select_part				{ $$ = from_with(p, $1, @2, $2); }
	| with query_with_tail			{ $$ = from_with(p, $1, @2, $2); }
;

query_with_tail:
	sorted_query
	| sorted_query limits			{ query_limit(p, @2, $1, &$2); }
	| select_part limits			{ query_limit(p, @2, $1, &$2); }
;

sorted_query:
	select_part ORDER BY			{ query_begin_sort(p, @2, $1); }
	sorts							{ query_sort(p, $1, $5); }
;

query_in_parentheses:
	'(' query ')'					{ $$ = $2; }
	| '(' query_in_parentheses ')'	{ $$ = $2; }
;

select_part:
	select
	| query_in_parentheses
;

select:
	select_head where group having	{ query_end_select(p, $1, $2, $3, $4); }
	| VALUES						{ scope_open(p); }
	rows							{ $$ = query_values(p, $3); }
	| TABLE NAME					{ $$ = from_table_query(p, @2, NULL, $2); }
	| TABLE NAME '.' NAME			{ $$ = from_table_query(p, @2, $2, $4); }
	| union_head is_all select_part %prec UNION
									{ $$ = query_combine(p, $1, @3, $2 ? "UNION ALL" : "UNION", $3); }
	| select_part EXCEPT select_part	{ $$ = query_combine(p, $1, @3, "EXCEPT", $3); }
	| select_part INTERSECT select_part { $$ = query_combine(p, $1, @3, "INTERSECT", $3); }
;

select_head:
	select_word distinct columns	{ $$ = query_select(p, (Text) {NULL, NULL}, $2, $3); }
	| select_word FROM tables SELECT_LIST distinct columns FROM_END
									{ $$ = query_select(p, $3.text, $5, $6); }
;

select_word:
	SELECT							{ scope_open(p); }
;

union_head:
	select_part UNION				{ from_note_union(p, $1); }
;

is_all:
	%empty							{ $$ = false; }
	| DISTINCT						{ $$ = false; }
	| ALL							{ $$ = true; }
;

with:
	with_head query_in_parentheses	{ from_define(p, $1, @2, $2); }
;

with_head:
	WITH recursive NAME optional_names AS	{ $$ = from_declare(p, NULL, $2, @3, &(Alias) {$3, $4}); }
	| with ',' NAME optional_names AS		{ $$ = from_declare(p, $1, false, @3, &(Alias) {$3, $4}); }
;

recursive:
	%empty							{ $$ = false; }
	| RECURSIVE						{ $$ = true; }
;

distinct:
	%empty							{ $$ = false; }
	| ALL							{ $$ = false; }
	| DISTINCT						{ $$ = true; }
;

columns:
	column
	| columns ',' column			{ $$ = expr_list_join(p, $1, $3); }
;

column:
	expr							{ $$ = expr_list(p, NULL, $1); }
	| expr AS NAME					{ $$ = query_alias(p, $1, @3, $3, true); }
	| expr NAME						{ $$ = query_alias(p, $1, @2, $2, false); }
	| '*'							{ $$ = expr_star(p, @1, NULL); }
	| NAME '.' '*'					{ $$ = expr_star(p, @1, $1); }
;

where:
	%empty							{ $$ = NULL; }
	| WHERE expr					{ $$ = $2; }
;

group:
	%empty							{ $$ = NULL; }
	| GROUP BY list					{ $$ = $3; }
;

having:
	%empty							{ $$ = NULL; }
	| HAVING expr					{ $$ = $2; }
;

rows:
	row								{ $$ = query_row(p, @1, NULL, $1); }
	| rows ',' row					{ $$ = query_row(p, @3, $1, $3); }
;

row:
	'(' list ')'					{ $$ = $2; }
;

limits:
	LIMIT limit_value				{ $$ = (Limits) {.limit = $2}; }
	| OFFSET expr					{ $$ = (Limits) {.offset = $2}; }
	| LIMIT limit_value OFFSET expr	{ $$ = (Limits) {.limit = $2,.offset = $4}; }
	| OFFSET expr LIMIT limit_value	{ $$ = (Limits) {.limit = $4,.offset = $2}; }
	| fetch_first					{ $$ = (Limits) {.limit = $1}; }
	| OFFSET value NAME fetch_first	{ $$ = (Limits) {.limit = $4,.offset = $2}; }
;

/* the standard's form of LIMIT: OFFSET 5 ROWS FETCH FIRST 10 ROWS ONLY */
fetch_first:
	FETCH NAME value NAME NAME
		{
			NameList   *words = query_name_list(p, query_name_list(p, query_name_list(p, NULL, $2), $4), $5);

			statement_check_words(p, @2, words, "first next row rows only");
			$$ = $3;
		}
;

limit_value:
	expr
	| ALL							{ $$ = NULL; }
;

sorts:
	sort
	| sort ',' sorts				{ $$ = $1; $$->next = $3; }
;

sort:
	expr descending nulls
		{
			$$ = parser_alloc(p, sizeof(*$$));
			$$->by = $1;
			$$->is_descending = $2;
			$$->nulls = $3;
			$$->nulls_at = @3;
		}
;

descending:
	%empty							{ $$ = false; }
	| ASC							{ $$ = false; }
	| DESC							{ $$ = true; }
;

/* NULLS FIRST: no keywords, so that columns may have these names */
nulls:
	%empty							{ $$ = NULL; }
	| NAME NAME						{ $$ = strcmp($1, "nulls") == 0 ? $2 : ""; }
;

/* ---- FROM ---- */

tables:
	table
	| tables ',' table				{ $$ = from_list(p, &$1, &$3); }
;

table:
	NAME optional_alias				{ $$ = from_table(p, @1, NULL, $1, &$2); }
	| NAME '.' NAME optional_alias	{ $$ = from_table(p, @1, $1, $3, &$4); }
	| query_in_parentheses optional_alias	{ $$ = from_query(p, @1, $1, &$2); }
	| call optional_alias			{ $$ = from_function(p, $1, &$2); }
	| LATERAL query_in_parentheses optional_alias	{ $$ = from_query(p, @2, $2, &$3); }
	| LATERAL call optional_alias	{ $$ = from_function(p, $2, &$3); }
	| joined
	| '(' joined ')'				{ $$ = $2; }
;

joined:
	table join_kind table ON		{ p->scope->first_visible = $1.first; }
	expr							{ $$ = from_join(p, &$1, (JoinKind) $2, &$3, $6); }
	| table join_kind table USING '(' names ')'
									{ $$ = from_join_using(p, &$1, (JoinKind) $2, &$3, @6, $6); }
	| table CROSS JOIN table		{ $$ = from_join(p, &$1, JOIN_CROSS, &$4, NULL); }
	| table NATURAL join_kind table %prec JOIN
									{ $$ = from_join_using(p, &$1, (JoinKind) $3, &$4, @2, NULL); }
;

join_kind:
	JOIN							{ $$ = JOIN_INNER; }
	| INNER JOIN					{ $$ = JOIN_INNER; }
	| LEFT outer JOIN				{ $$ = JOIN_LEFT; }
	| RIGHT outer JOIN				{ $$ = JOIN_RIGHT; }
	| FULL outer JOIN
		{
			parser_fail_hint(p, @1, "0A000", "FULL JOIN is not supported",
							 "Combine two left joins with UNION.");
			$$ = JOIN_LEFT;
		}
;

outer:
	%empty
	| OUTER
;

optional_alias:
	%empty							{ $$ = (Alias) {NULL, NULL}; }
	| alias
;

alias:
	NAME optional_names				{ $$ = (Alias) {$1, $2}; }
	| AS NAME optional_names		{ $$ = (Alias) {$2, $3}; }
;

optional_names:
	%empty							{ $$ = NULL; }
	| '(' names ')'					{ $$ = $2; }
;

names:
	NAME							{ $$ = query_name_list(p, NULL, $1); }
	| names ',' NAME				{ $$ = query_name_list(p, $1, $3); }
;

/* ==== expressions ==== */

/* conditions; a value is what binds tighter than a comparison */
expr:
	value
	| expr AND expr					{ $$ = expr_and(p, $1, $3); }
	| expr OR expr					{ $$ = expr_or(p, $1, $3); }
	| NOT expr						{ $$ = expr_not(p, @1, $2); }
	| expr IS is_what				{ $$ = expr_is(p, $1, $3); }
	| expr ISNULL					{ $$ = expr_is(p, $1, "NULL"); }
	| expr NOTNULL					{ $$ = expr_is(p, $1, "NOT NULL"); }
	| expr IS not DISTINCT FROM expr %prec IS
									{ $$ = expr_is_distinct(p, $1, $6, $3); }
	| expr comparison expr %prec '='	{ $$ = expr_binary(p, $1, @2, $2, $3); }
	| expr comparison ANY '(' expr ')' %prec '='
									{ $$ = expr_any(p, $1, @2, $2, $5, false); }
	| expr comparison ANY query_in_parentheses %prec '='
									{ $$ = query_any(p, $1, @2, $2, $4, false); }
	| expr comparison ALL query_in_parentheses %prec '='
									{ $$ = query_any(p, $1, @2, $2, $4, true); }
	| expr comparison ALL '(' expr ')' %prec '='
									{ $$ = expr_any(p, $1, @2, $2, $5, true); }
	| value not LIKE value			{ $$ = expr_binary(p, $1, @3, $2 ? "!~~" : "~~", $4); }
	| value not LIKE value ESCAPE STRING
		{
			$$ = expr_binary(p, $1, @3, $2 ? "!~~" : "~~", $4);
			expr_check_escape(p, @6, $6);
		}
	| value not SIMILAR NAME value
		{
			parser_fail_hint(p, @3, "0A000", "SIMILAR TO is not supported",
							 "Use LIKE, or ~ with a regular expression.");
			$$ = $1;
		}
	| value not ILIKE value			{ $$ = expr_binary(p, $1, @3, $2 ? "!~~*" : "~~*", $4); }
	| value not BETWEEN value AND value
									{ $$ = expr_between(p, $1, $4, $6, $2); }
	| value not IN '(' list ')'		{ $$ = expr_in(p, $1, $5, $2); }
	| value not IN query_in_parentheses
									{ $$ = query_in(p, $1, $4, $2); }
;

not:
	%empty							{ $$ = false; }
	| NOT							{ $$ = true; }
;

is_what:
	not NULL_						{ $$ = $1 ? "NOT NULL" : "NULL"; }
	| not TRUE_						{ $$ = $1 ? "NOT TRUE" : "TRUE"; }
	| not FALSE_					{ $$ = $1 ? "NOT FALSE" : "FALSE"; }
;

comparison:
	'='								{ $$ = "="; }
	| '<'							{ $$ = "<"; }
	| '>'							{ $$ = ">"; }
	| LESS_EQUAL					{ $$ = "<="; }
	| GREATER_EQUAL					{ $$ = ">="; }
	| NOT_EQUAL						{ $$ = "<>"; }
;

value:
	STRING							{ $$ = expr_string(p, @1, $1); }
	| NUMBER						{ $$ = expr_number(p, @1, $1); }
	| PARAMETER						{ $$ = expr_parameter(p, @1, $1); }
	| TRUE_							{ $$ = expr_bool(p, @1, true); }
	| FALSE_						{ $$ = expr_bool(p, @1, false); }
	| NULL_							{ $$ = expr_null(p, @1); }
	| SESSION_WORD					{ $$ = expr_session_word(p, @1, $1); }
	| NAME							{ $$ = expr_column(p, @1, NULL, $1); }
	| NAME '.' NAME					{ $$ = expr_column(p, @1, $1, $3); }
	| NAME '.' NAME '.' NAME		{ $$ = expr_column(p, @1, expr_in_schema(p, @1, $1, $3), $5); }
	| NAME STRING					{ $$ = expr_cast(p, expr_string(p, @2, $2), @1, expr_type_named(p, @1, $1)); }
	| long_type_name STRING			{ $$ = expr_cast(p, expr_string(p, @2, $2), @1, expr_type_named(p, @1, $1)); }
	| call
	| CAST '(' expr AS type ')'		{ $$ = expr_cast(p, $3, @5, (PgType) $5); }
	| value TYPECAST type			{ $$ = expr_cast(p, $1, @3, (PgType) $3); }
	| '(' expr ')'					{ $$ = $2; }
	| '(' expr ',' list ')'
		{
			parser_fail_hint(p, @1, "0A000", "row constructors are not supported",
							 "Name or compare the columns one by one.");
			$$ = $2;
		}
	| query_in_parentheses %prec SIGN	{ $$ = query_as_value(p, @1, $1); }
	| EXISTS query_in_parentheses	{ $$ = query_exists(p, @1, $2); }
	| ARRAY query_in_parentheses	{ $$ = query_as_array(p, @1, $2); }
	| ARRAY '[' list ']'			{ $$ = expr_array(p, @1, $3); }
	| ARRAY BRACKETS				{ $$ = expr_string(p, @1, BYTES_LITERAL("{}")); $$->name = "array"; }
	| value '[' expr ']'			{ $$ = expr_element(p, $1, $3); }
	| '(' expr ')' '.' NAME			{ $$ = expr_field(p, $2, $5); }
	| case_value
	| '-' value %prec SIGN			{ $$ = expr_sign(p, @1, "-", $2); }
	| '+' value %prec SIGN			{ $$ = expr_sign(p, @1, "+", $2); }
	| value '+' value				{ $$ = expr_binary(p, $1, @2, "+", $3); }
	| value '-' value				{ $$ = expr_binary(p, $1, @2, "-", $3); }
	| value '*' value				{ $$ = expr_binary(p, $1, @2, "*", $3); }
	| value '/' value				{ $$ = expr_binary(p, $1, @2, "/", $3); }
	| value '%' value				{ $$ = expr_binary(p, $1, @2, "%", $3); }
	| value '^' value				{ $$ = expr_binary(p, $1, @2, "^", $3); }
	| value OPERATOR_NAME value		{ $$ = expr_binary(p, $1, @2, $2, $3); }
	| value OPERATOR '(' NAME '.' any_operator ')' value %prec OPERATOR
									{ $$ = expr_binary(p, $1, @6, expr_in_schema(p, @4, $4, $6), $8); }
	| value COLLATE NAME			{ $$ = expr_collate(p, $1, @3, $3); }
	| value COLLATE NAME '.' NAME	{ $$ = expr_collate(p, $1, @3, expr_in_schema(p, @3, $3, $5)); }
;

any_operator:
	OPERATOR_NAME
	| comparison
	| '+'							{ $$ = "+"; }
	| '-'							{ $$ = "-"; }
	| '*'							{ $$ = "*"; }
	| '/'							{ $$ = "/"; }
;

list:
	expr							{ $$ = expr_list(p, NULL, $1); }
	| list ',' expr					{ $$ = expr_list(p, $1, $3); }
;

case_value:
	CASE whens otherwise END_		{ $2->otherwise = $3; $$ = expr_case(p, @1, $2); }
	| CASE expr whens otherwise END_
		{
			$3->subject = $2;
			$3->otherwise = $4;
			$$ = expr_case(p, @1, $3);
		}
;

whens:
	WHEN expr THEN expr				{ $$ = expr_when(p, NULL, $2, $4); }
	| whens WHEN expr THEN expr		{ $$ = expr_when(p, $1, $3, $5); }
;

otherwise:
	%empty							{ $$ = NULL; }
	| ELSE expr						{ $$ = $2; }
;

/* ---- functions ---- */

call:
	function_name '(' ')' filter over
		{ $$ = expr_call(p, &(Call) {.name = $1,.at = @1,.filter = $4,.over = $5}); }
	| function_name '(' '*' ')' filter over
		{
			$$ = expr_call(p, &(Call) {.name = $1,.at = @1,.is_star = true,
						   .filter = $5,.over = $6});
		}
	| function_name '(' distinct list sorted ')' filter over
		{
			$$ = expr_call(p, &(Call) {.name = $1,.at = @1,.arguments = $4,.is_distinct = $3,
						   .sorts = $5,.filter = $7,.over = $8});
		}
	| EXTRACT '(' NAME FROM expr ')'
		{ $$ = expr_call_simple(p, @1, "extract", expr_string(p, @3, bytes_from_cstr($3)), $5, NULL); }
	| EXTRACT '(' STRING FROM expr ')'
		{ $$ = expr_call_simple(p, @1, "extract", expr_string(p, @3, $3), $5, NULL); }
	| SUBSTRING '(' list ')'
		{ $$ = expr_call(p, &(Call) {.name = "substring",.at = @1,.arguments = $3}); }
	| SUBSTRING '(' expr FROM expr ')'
		{ $$ = expr_call_simple(p, @1, "substring", $3, $5, NULL); }
	| SUBSTRING '(' expr FROM expr FOR expr ')'
		{ $$ = expr_call_simple(p, @1, "substring", $3, $5, $7); }
	| POSITION '(' value IN value ')'
		{ $$ = expr_call_simple(p, @1, "strpos", $5, $3, NULL); $$->name = "position"; }
	| TRIM '(' list ')'
		{ $$ = expr_call(p, &(Call) {.name = "btrim",.at = @1,.arguments = $3}); }
	| TRIM '(' trim_side expr FROM expr ')'
		{ $$ = expr_call_simple(p, @1, $3, $6, $4, NULL); }
	| TRIM '(' trim_side FROM expr ')'
		{ $$ = expr_call_simple(p, @1, $3, $5, NULL, NULL); }
;

function_name:
	NAME							{ expr_check_function(p, @1, $1); }
	| NAME '.' NAME					{ $$ = expr_in_schema(p, @1, $1, $3); expr_check_function(p, @1, $3); }
;

sorted:
	%empty							{ $$ = NULL; }
	| ORDER BY sorts				{ $$ = $3; }
;

trim_side:
	BOTH							{ $$ = "btrim"; }
	| LEADING						{ $$ = "ltrim"; }
	| TRAILING						{ $$ = "rtrim"; }
;

filter:
	%empty							{ $$ = (Text) {NULL, NULL}; }
	| FILTER '(' WHERE expr ')'
		{ $$ = text_fill(p, " FILTER (WHERE @)", expr_clause(p, $4, "FILTER")); }
;

over:
	%empty							{ $$ = (Text) {NULL, NULL}; }
	| OVER '(' partition ')'		{ $$ = text_fill(p, " OVER (@)", $3); }
	| OVER '(' partition ORDER BY sorts ')'
		{
			$$ = text_fill(p, " OVER (@)",
						   text_list(p, $3, " ", text_fill(p, "ORDER BY @", query_sort_text(p, $6))));
		}
;

partition:
	%empty							{ $$ = (Text) {NULL, NULL}; }
	| PARTITION BY list				{ $$ = text_fill(p, "PARTITION BY @", expr_list_text(p, $3)); }
;

/* ---- types ---- */

type:
	type_name						{ $$ = expr_type_named(p, @1, $1); }
	| type_name '(' list ')'
		{
			parser_fail_hint(p, @2, "0A000", "type modifiers are not supported",
							 "Use round(x, 2) for a number, left(x, 10) for a text, or date_trunc() for a time.");
			$$ = PG_TEXT;
		}
	| type BRACKETS					{ $$ = expr_array_type(p, @1, (PgType) $1); }
;

type_name:
	NAME
	| NAME '.' NAME					{ $$ = expr_in_schema(p, @1, $1, $3); }
	| long_type_name
;

long_type_name:
	NAME PRECISION				{ $$ = parser_printf(p, "%s precision", $1); }
	| NAME VARYING					{ $$ = parser_printf(p, "%s varying", $1); }
	| NAME WITH NAME NAME			{ $$ = parser_printf(p, "%s with %s %s", $1, $3, $4); }
	| NAME WITHOUT NAME NAME		{ $$ = parser_printf(p, "%s without %s %s", $1, $3, $4); }
;

/* ==== the session ==== */

/*
 * COPY (query) TO STDOUT WITH (FORMAT csv, HEADER) and the older COPY (query) TO
 * STDOUT csv header
 */
copy_options:
	%empty							{ $$ = NULL; }
	| copy_words
	| WITH copy_words				{ $$ = $2; }
	| '(' copy_words ')'			{ $$ = $2; }
	| WITH '(' copy_words ')'		{ $$ = $3; }
;

copy_words:
	copy_word						{ $$ = query_name_list(p, NULL, $1); }
	| copy_words copy_word			{ $$ = query_name_list(p, $1, $2); }
	| copy_words ',' copy_word		{ $$ = query_name_list(p, $1, $3); }
;

copy_word:
	NAME
	| TRUE_							{ $$ = "true"; }
;

declare_words:
	declare_word					{ $$ = query_name_list(p, NULL, $1); }
	| declare_words declare_word	{ $$ = query_name_list(p, $1, $2); }
;

declare_word:
	NAME
	| WITH							{ $$ = "with"; }
	| WITHOUT						{ $$ = "without"; }
;

session_statement:
	FETCH fetch						{ statement_is(p, STATEMENT_FETCH, "FETCH"); }
	| CLOSE name					{ statement_is(p, STATEMENT_CLOSE, "CLOSE CURSOR"); statement_name(p, $2); }
	| CLOSE ALL						{ statement_is(p, STATEMENT_CLOSE, "CLOSE CURSOR ALL"); }
	| DEALLOCATE name
		{ statement_is(p, STATEMENT_DEALLOCATE, "DEALLOCATE"); statement_name(p, $2); }
	| DEALLOCATE NAME name
		{ statement_is(p, STATEMENT_DEALLOCATE, "DEALLOCATE"); statement_name(p, $3); }
	| DEALLOCATE ALL				{ statement_is(p, STATEMENT_DEALLOCATE, "DEALLOCATE ALL"); }
	| DISCARD ALL					{ statement_is(p, STATEMENT_DISCARD, "DISCARD ALL"); }
	| UNLISTEN '*'					{ statement_is(p, STATEMENT_EMPTY, "UNLISTEN"); }
	| BEGIN_ optional_words			{ statement_transaction(p, STATEMENT_BEGIN, "BEGIN", @2, $2); }
	| START words					{ statement_transaction(p, STATEMENT_BEGIN, "START TRANSACTION", @2, $2); }
	| COMMIT optional_words			{ statement_transaction(p, STATEMENT_COMMIT, "COMMIT", @2, $2); }
	| ROLLBACK optional_words		{ statement_transaction(p, STATEMENT_ROLLBACK, "ROLLBACK", @2, $2); }
	| SAVEPOINT name				{ statement_is(p, STATEMENT_SAVEPOINT, "SAVEPOINT"); statement_name(p, $2); }
	| RELEASE savepoint				{ statement_is(p, STATEMENT_RELEASE, "RELEASE"); statement_name(p, $2); }
	| ROLLBACK optional_words TO savepoint
		{
			statement_is(p, STATEMENT_ROLLBACK_TO, "ROLLBACK");
			statement_check_words(p, @2, $2, "transaction work");
			statement_name(p, $4);
		}
	| SET words to setting_value	{ statement_set(p, $2, $4); }
	| SET words STRING				{ statement_set(p, $2, $3); }
	| SET words						{ statement_set_words(p, @2, $2); }
	| RESET words					{ statement_set(p, $2, BYTES_EMPTY); p->statement->tag = "RESET"; }
	| RESET ALL						{ statement_is(p, STATEMENT_SET, "RESET"); }
	| SHOW words					{ statement_show(p, $2); }
	| SHOW ALL						{ statement_is(p, STATEMENT_SHOW, "SHOW"); }
;

savepoint:
	name
	| NAME name						{ statement_check_word(p, @1, $1, "savepoint"); $$ = $2; }
;

/* forwards only: a portal gives its rows once */
fetch:
	name							{ statement_fetch(p, @1, "next", "1", $1); }
	| from_or_in name				{ statement_fetch(p, @1, "next", "1", $2); }
	| NUMBER from_or_in name		{ statement_fetch(p, @1, "forward", $1, $3); }
	| ALL from_or_in name			{ statement_fetch(p, @1, "forward", NULL, $3); }
	| NAME from_or_in name			{ statement_fetch(p, @1, $1, "1", $3); }
	| NAME NUMBER from_or_in name	{ statement_fetch(p, @1, $1, $2, $4); }
	| NAME ALL from_or_in name		{ statement_fetch(p, @1, $1, NULL, $4); }
;

from_or_in:
	FROM
	| IN
;

/*
 * Words that only some statements know are no keywords: ISOLATION LEVEL REPEATABLE
 * READ, TIME ZONE.
 */
words:
	setting							{ $$ = query_name_list(p, NULL, $1); }
	| words setting					{ $$ = query_name_list(p, $1, $2); }
	| words ',' setting				{ $$ = query_name_list(p, $1, $3); }
;

optional_words:
	%empty							{ $$ = NULL; }
	| words
;

setting:
	name
	| setting '.' name
		{ $$ = text_join(p, text_fill(p, "@.@", text_literal(p, $1), text_literal(p, $3))); }
;

to:
	TO
	| '='
;

setting_value:
	setting_item
	| setting_value ',' setting_item
		{
			$$ = bytes_from_cstr(text_join(p, text_fill(p, "@, @", text_bytes(p, $1), text_bytes(p, $3))));
		}
;

setting_item:
	name							{ $$ = bytes_from_cstr($1); }
	| ON							{ $$ = BYTES_LITERAL("on"); }
	| STRING
	| NUMBER						{ $$ = bytes_from_cstr($1); }
	| '-' NUMBER					{ $$ = bytes_from_cstr(text_join(p, text_fill(p, "-@", text_literal(p, $2)))); }
;

/* ==== users, roles, permissions ==== */

user_statement:
	CREATE USER if_not_exists account user_options
		{ statement_names(p, STATEMENT_CREATE_USER, "CREATE ROLE", query_name_list(p, NULL, $4)); }
	| ALTER user_or_role account optional_with user_change
		{ statement_names(p, STATEMENT_ALTER_USER, "ALTER ROLE", query_name_list(p, NULL, $3)); }
	| ALTER user_or_role account optional_with RATE LIMIT rate_limit
		{
			statement_attribute(p, @7, $2 ? AUTHATTR_ROLE_RATE_LIMIT : AUTHATTR_RATE_LIMIT, $7);
			statement_names(p, STATEMENT_ALTER_USER, "ALTER ROLE", query_name_list(p, NULL, $3));
		}
	| ALTER user_or_role account LIMIT
		{
			parser_fail_hint(p, @4, "42601", "a storage limit belongs to a prefix, not to a role or user",
							 "Run ALTER PREFIX 'prefix' LIMIT 'size' as an administrator.  Permissions files do not contain limits.");
		}
	| ALTER PREFIX STRING LIMIT byte_limit
		{
			statement_is(p, STATEMENT_ALTER_PREFIX, "ALTER PREFIX");
			statement_value(p, statement_bytes(p, $3));
		}
	| CREATE ROLE if_not_exists accounts
		{ statement_names(p, STATEMENT_CREATE_ROLE, "CREATE ROLE", $4); }
	| permission_change
	| EXPLAIN permission_change		{ statement_explain(p, @2); }
	| REVOKE TOKEN STRING
		{
			statement_is(p, STATEMENT_REVOKE_TOKEN, "REVOKE TOKEN");
			statement_value(p, $3);
		}
	| REVOKE TOKEN SECRET STRING
		{
			statement_is(p, STATEMENT_REVOKE_TOKEN, "REVOKE TOKEN");
			statement_password(p, @4, $4);
		}
	| LOGOUT						{ statement_is(p, STATEMENT_LOGOUT, "LOGOUT"); }
	| AUTH DISABLE					{ statement_is(p, STATEMENT_AUTH_DISABLE, "AUTH DISABLE"); }
	| EXPLAIN ACCESS account access_name keys client_address client_tls client_roles
		{ statement_names(p, STATEMENT_EXPLAIN_ACCESS, "EXPLAIN", query_name_list(p, NULL, $3)); }
	| EXPLAIN WHO CAN access_name keys	{ statement_is(p, STATEMENT_WHO_CAN, "EXPLAIN"); }
	| SUGGEST ROLE FOR USER account
		{ statement_names(p, STATEMENT_SUGGEST_ROLE, "SUGGEST ROLE", query_name_list(p, NULL, $5)); }
	| SUGGEST NAME FOR USER account
		{
			statement_check_word(p, @2, $2, "grants");
			statement_names(p, STATEMENT_SUGGEST_GRANTS, "SUGGEST GRANTS", query_name_list(p, NULL, $5));
		}
	| DISCARD NAME whose_usage
		{
			statement_check_word(p, @2, $2, "usage");
			statement_is(p, STATEMENT_DISCARD_USAGE, "DISCARD USAGE");
		}
	| REVOKE certificate			{ statement_is(p, STATEMENT_REVOKE_CERTIFICATE, "REVOKE CERTIFICATE"); }
	| REVOKE certificate NAME
		{
			statement_check_word(p, @3, $3, "force");
			statement_is(p, STATEMENT_REVOKE_CERTIFICATE, "REVOKE CERTIFICATE");
			p->statement->is_forced = true;
		}
	| REINSTATE certificate			{ statement_is(p, STATEMENT_REINSTATE_CERTIFICATE, "REINSTATE CERTIFICATE"); }
;

certificate:
	CERTIFICATE SERIAL STRING ISSUER STRING
		{
			statement_value(p, $3);
			p->statement->issuer = mcx_bytes_dup(p->mcx, $5);
		}
;

/* what EXPLAIN can try */
permission_change:
	DROP USER if_exists accounts
		{ statement_names(p, STATEMENT_DROP_USER, "DROP ROLE", $4); }
	| DROP ROLE if_exists accounts
		{ statement_names(p, STATEMENT_DROP_ROLE, "DROP ROLE", $4); }
	| GRANT accounts TO optional_user accounts until
		{ statement_names(p, STATEMENT_GRANT_ROLE, "GRANT ROLE", $5); statement_roles(p, $2); }
	| REVOKE accounts FROM optional_user accounts
		{ statement_names(p, STATEMENT_REVOKE_ROLE, "REVOKE ROLE", $5); statement_roles(p, $2); }
	| GRANT access ON keys TO optional_role accounts
		{ statement_names(p, STATEMENT_GRANT_KEYS, "GRANT", $7); }
	| REVOKE access ON keys FROM optional_role accounts
		{ statement_names(p, STATEMENT_REVOKE_KEYS, "REVOKE", $7); }
	| AUTH ENABLE					{ statement_is(p, STATEMENT_AUTH_ENABLE, "AUTH ENABLE"); }
	| AUTH ENABLE NAME				{ statement_auth_mode(p, @3, $3); }
;

until:
	%empty
	| NAME STRING
		{
			statement_check_word(p, @1, $1, "until");
			p->statement->until = mcx_strndup(p->mcx, $2.data, $2.len);
		}
;

whose_usage:
	%empty
	| FOR USER account				{ statement_name(p, $3); }
	| FOR NAME						{ statement_check_word(p, @2, $2, "anonymous"); p->statement->is_anonymous = true; }
;

client_address:
	%empty
	| FROM STRING					{ p->statement->address = mcx_strdup(p->mcx, statement_account(p, @2, $2)); }
;

/* WITHOUT and TLS are no key words here, so that they stay names of users and roles */
client_tls:
	%empty
	| WITH NAME
		{
			statement_check_word(p, @2, $2, "tls");
			p->statement->tls = STATEMENT_WITH_TLS;
		}
	| NAME NAME
		{
			statement_check_word(p, @1, $1, "without");
			statement_check_word(p, @2, $2, "tls");
			p->statement->tls = STATEMENT_WITHOUT_TLS;
		}
;

client_roles:
	%empty
	| IN ROLE accounts				{ statement_roles(p, $3); }
;

/* True for ROLE.  The two are synonyms in clauses that only a user can have. */
user_or_role:
	USER							{ $$ = false; }
	| ROLE							{ $$ = true; }
;

rate_limit:
	NUMBER							{ $$ = $1; }
	| NAME							{ statement_check_word(p, @1, $1, "none"); $$ = NULL; }
;

byte_limit:
	NUMBER							{ statement_number(p, @1, $1); }
	| STRING						{ statement_size(p, @1, $1); }
	| NAME							{ statement_check_word(p, @1, $1, "none"); p->statement->number = -1; }
;

optional_user:
	%empty
	| USER
;

optional_role:
	%empty
	| ROLE
;

optional_with:
	%empty
	| WITH
;

if_exists:
	%empty
	| IF EXISTS						{ p->statement->if_exists = true; }
;

/* NOT is no key word here, so that it stays a name of users and roles */
if_not_exists:
	%empty
	| IF NAME EXISTS				{ statement_check_word(p, @2, $2, "not"); p->statement->if_exists = true; }
;

user_options:
	optional_with
	| user_options user_option
;

user_option:
	PASSWORD password				{ statement_option(p, @1, USER_OPTION_PASSWORD); }
	| NOLOGIN						{ statement_option(p, @1, USER_OPTION_LOGIN); statement_no_login(p, @1); }
	| IN ROLE accounts				{ statement_option(p, @1, USER_OPTION_ROLES); statement_roles(p, $3); }
	| LOGIN							{ statement_option(p, @1, USER_OPTION_LOGIN); }
	| NAME							{ statement_check_word(p, @1, $1, "encrypted"); }
;

user_change:
	PASSWORD password
	| PASSWORD STRING retain_password	{ statement_password(p, @2, $2); }
	| PASSWORD STRING discard_password	{ statement_password(p, @2, $2); }
	| discard_password
	| LOGIN							{ statement_attribute(p, @1, AUTHATTR_NO_LOGIN, NULL); }
	| NOLOGIN						{ statement_attribute(p, @1, AUTHATTR_NO_LOGIN, "1"); }
	| NOLOGIN NAME
		{
			statement_check_word(p, @2, $2, "force");
			statement_attribute(p, @1, AUTHATTR_NO_LOGIN, "1");
			p->statement->is_forced = true;
		}
;

retain_password:
	RETAIN NAME PASSWORD until
		{
			statement_check_word(p, @2, $2, "current");
			p->statement->user_clause = USER_CLAUSE_RETAIN;
		}
;

discard_password:
	DISCARD NAME PASSWORD
		{
			statement_check_word(p, @2, $2, "old");
			p->statement->user_clause = USER_CLAUSE_DISCARD;
		}
;

password:
	STRING							{ statement_password(p, @1, $1); }
	| NULL_
;

/* READ, WRITE; SELECT, INSERT and so on, which psql completes */
access:
	accounts
		{
			/* in GRANT team-a, the next token is the mistake */
			if (!sqlhint_splits_name(p))
				statement_access(p, @1, $1);
		}
	| ALL							{ p->statement->access = ACCESS_READ | ACCESS_WRITE; }
	| ALL NAME
		{
			statement_check_word(p, @2, $2, "privileges");
			p->statement->access = ACCESS_READ | ACCESS_WRITE;
		}
;

access_name:
	name							{ statement_access(p, @1, query_name_list(p, NULL, $1)); }
;

keys:
	KEY STRING						{ statement_key(p, @2, $2); }
	| PREFIX STRING					{ statement_prefix(p, $2); }
	| RANGE STRING TO STRING		{ statement_range(p, @4, $2, $4); }
	| FROM KEY STRING				{ statement_keys_from(p, $3); }
	| ALL KEYS						{ statement_keys_from(p, BYTES_EMPTY); }
;

accounts:
	account							{ $$ = query_name_list(p, NULL, $1); }
	| accounts ',' account			{ $$ = query_name_list(p, $1, $3); }
;

/* A string constant may be longer than an identifier, and etcd's names may. */
account:
	name
	| STRING						{ $$ = statement_account(p, @1, $1); }
;

/* words of administration that are names where nothing else can be meant */
name:
	NAME
	| PASSWORD
	| NOLOGIN
	| LOGIN
	| RATE
	| RETAIN
	| DISCARD						{ $$ = "discard"; }
	| KEY
	| PREFIX
	| RANGE
	| KEYS
	| ENABLE
	| DISABLE
	| ACCESS
	| WHO
	| CAN
	| CANNOT
	| CERTIFICATE
	| SERIAL
	| ISSUER
	| SYSTEM
	| SESSION
	| TOKEN
	| SECRET
	| UPGRADE
	| LIMIT							{ $$ = "limit"; }
;

/* ==== files of permissions ==== */

file_statement:
	DUMP permissions				{ statement_is(p, STATEMENT_DUMP, "DUMP PERMISSIONS"); }
	| DUMP permissions FOR NAME like
		{
			statement_check_word(p, @4, $4, "roles");
			statement_is(p, STATEMENT_DUMP, "DUMP PERMISSIONS");
		}
	| apply
	| apply IF NAME STRING
		{
			statement_check_word(p, @3, $3, "plan");
			statement_name(p, statement_account(p, @4, $4));
		}
	| EXPLAIN apply					{ statement_explain(p, @2); }
	| MANAGE NAME like
		{
			statement_check_word(p, @2, $2, "roles users");
			statement_is(p, strcmp($2, "roles") == 0 ? STATEMENT_MANAGE_ROLES : STATEMENT_MANAGE_USERS, "MANAGE");
		}
	| ASSERT accounts CAN access_name keys
		{ statement_is(p, STATEMENT_ASSERT_CAN, "ASSERT"); statement_roles(p, $2); }
	| ASSERT accounts CANNOT access_name keys
		{ statement_is(p, STATEMENT_ASSERT_CANNOT, "ASSERT"); statement_roles(p, $2); }
	| ASSERT ONLY accounts CAN access_name keys
		{ statement_is(p, STATEMENT_ASSERT_ONLY, "ASSERT"); statement_roles(p, $3); }
;

apply:
	APPLY permissions files scope	{ statement_is(p, STATEMENT_APPLY, "APPLY PERMISSIONS"); }
;

files:
	file
	| files ',' file
;

file:
	STRING							{ statement_file(p, @1, $1, NULL); }
	| STRING FROM STRING			{ statement_file(p, @1, $1, statement_account(p, @3, $3)); }
;

scope:
	%empty
	| within scope_items
;

within:
	NAME							{ statement_check_word(p, @1, $1, "within"); }
;

scope_items:
	scope_item
	| scope_items ',' scope_item
;

scope_item:
	NAME PREFIX STRING
		{
			statement_check_word(p, @1, $1, "name");
			statement_scope(p, @3, SCOPE_NAME_PREFIX, $3);
		}
	| KEY PREFIX STRING				{ statement_scope(p, @3, SCOPE_KEY_PREFIX, statement_bytes(p, $3)); }
	| NAME ROLE STRING
		{
			statement_check_word(p, @1, $1, "shared");
			statement_scope(p, @3, SCOPE_SHARED_ROLE, $3);
		}
;

permissions:
	NAME							{ statement_check_word(p, @1, $1, "permissions"); }
;

like:
	NAME STRING
		{
			statement_check_word(p, @1, $1, "like");
			statement_value(p, bytes_from_cstr(statement_account(p, @2, $2)));
		}
;

/* ==== data and server ==== */

server_statement:
	PUT STRING STRING if_revision
		{
			statement_is(p, STATEMENT_PUT, "PUT");
			statement_key(p, @2, $2);
			statement_value(p, statement_bytes(p, $3));
		}
	| GET data_keys					{ statement_is(p, STATEMENT_GET, "GET"); }
	| DELETE data_keys if_revision	{ statement_is(p, STATEMENT_DELETE, "DELETE"); }
	| restore
	| EXPLAIN restore				{ statement_explain(p, @2); }
	| EXPLAIN VERBOSE restore		{ statement_explain(p, @3); p->statement->is_verbose = true; }
	| KILL optional_session NUMBER
		{ statement_is(p, STATEMENT_KILL_SESSION, "KILL SESSION"); statement_number(p, @3, $3); }
	| KILL optional_session STRING
		{ statement_is(p, STATEMENT_KILL_SESSION, "KILL SESSION"); statement_value(p, $3); }
	| COMPACT						{ statement_is(p, STATEMENT_COMPACT, "COMPACT"); }
	| COMPACT optional_to NUMBER
		{ statement_is(p, STATEMENT_COMPACT, "COMPACT"); statement_number(p, @3, $3); }
	| CHECKPOINT					{ statement_is(p, STATEMENT_CHECKPOINT, "CHECKPOINT"); }
	| FINALIZE UPGRADE				{ statement_is(p, STATEMENT_FINALIZE_UPGRADE, "FINALIZE UPGRADE"); }
	| FINALIZE UPGRADE NAME
		{
			statement_check_word(p, @3, $3, "force");
			statement_is(p, STATEMENT_FINALIZE_UPGRADE, "FINALIZE UPGRADE");
			p->statement->is_forced = true;
		}
	| RELOAD						{ statement_is(p, STATEMENT_RELOAD, "RELOAD"); }
	| ALTER SYSTEM SET setting to setting_value
		{
			statement_is(p, STATEMENT_ALTER_SYSTEM, "ALTER SYSTEM");
			statement_name(p, $4);
			statement_value(p, $6);
		}
	| ALTER SYSTEM RESET setting
		{
			statement_is(p, STATEMENT_ALTER_SYSTEM, "ALTER SYSTEM");
			statement_name(p, $4);
		}
;

restore:
	RESTORE data_keys TO restore_target if_revision
									{ statement_is(p, STATEMENT_RESTORE, "RESTORE"); }
	| UNDO target_revision			{ statement_is(p, STATEMENT_UNDO, "UNDO REVISION"); }
;

restore_target:
	target_revision
	| NAME STRING
		{
			statement_check_word(p, @1, $1, "time");
			p->statement->target_time = mcx_strndup(p->mcx, $2.data, $2.len);
		}
;

target_revision:
	NAME NUMBER
		{
			statement_check_word(p, @1, $1, "revision");
			statement_number(p, @2, $2);
			p->statement->target_revision = p->statement->number;
		}
;

if_revision:
	%empty
	| IF NAME NUMBER
		{
			statement_check_word(p, @2, $2, "revision");
			statement_number(p, @3, $3);
			p->statement->has_revision = true;
		}
;

optional_session:
	%empty
	| SESSION
;

optional_to:
	%empty
	| TO
;

data_keys:
	keys
	| STRING						{ statement_key(p, @1, $1); }
;

%%

static void
grammar_error(const GRAMMAR_LTYPE *location, Parser *p, const char *message)
{
	if (strstr(message, "memory") != NULL)
		parser_fail(p, p->token_at, "54001", "statement is too long or too deeply nested");
	else
		sqlhint_syntax_error(p);
}
