/*
 * hba_describe.c
 *    Describes the HBA rules and the identity maps, so that members can compare
 *    them.
 *
 * The description contains the words of each line, without comments and blanks.
 * It leaves out the options of modules, because these name files of one member;
 * each module describes its options itself.
 */
#include "server.h"

/* this layer and below */
#include "authn/hba/hba.h"
#include "common/memberpolicy.h"
#include "common/modulewire.h"
#include "tokenize.h"

static void put_lines(Bytes text, const HbaRule *rule, Buf *out);
static bool is_module_option(const HbaRule *rule, const HbaWord *word);

/*
 * Append the policy inputs for the rules and the identity maps.  hba may be
 * NULL.
 */
void
hba_describe(const Hba *hba, Bytes maps, Buf *inputs)
{
	const HbaRule *rule = NULL;
	Buf text = {0};

	/* no rules permit all, and an empty file permits nothing */
	if (hba == NULL)
		return;
	while ((rule = hba_next_rule(hba, rule)) != NULL)
		put_lines(rule->text, rule, &text);
	memberpolicy_add_text(inputs, MEMBER_POLICY_HBA, buf_bytes(&text));
	text.len = 0;
	put_lines(maps, NULL, &text);
	if (text.len > 0)
		memberpolicy_add_text(inputs, MEMBER_POLICY_IDENT, buf_bytes(&text));
	buf_free(&text);
}

/* The rule of a module is cut after its method, apart from clientcert. */
void
hba_put_rules(const Hba *hba, Buf *out)
{
	static const char *const options[] = {
		[HBA_CLIENTCERT_OFF] = "",
		[HBA_CLIENTCERT_CA] = " clientcert=verify-ca",
		[HBA_CLIENTCERT_FULL] = " clientcert=verify-full",
	};

	for (const HbaRule *rule = hba_next_rule(hba, NULL); rule != NULL;
		 rule = hba_next_rule(hba, rule))
	{
		if (rule->method != HBA_MODULE)
			buf_append(out, rule->text.data, rule->text.len);
		else
		{
			buf_append(out, rule->text.data, (size_t) rule->method_column - 1);
			buf_printf(out, "%s%s", rule->module, options[rule->clientcert]);
		}
		/* the blank keeps a final backslash from continuing the line */
		buf_printf(out, " \n");
	}
}

/*
 * Append the words of a text that is known to parse.  If the text is that of a
 * rule, pass the rule, so that its module options are left out.
 */
static void
put_lines(Bytes text, const HbaRule *rule, Buf *out)
{
	char error[256] = "";
	HbaReader reader = {
		.name = "",
		.rest = text,
		.mcx = mcx_create(NULL, "described rules"),
		.error = error,
		.error_size = sizeof(error),
	};
	HbaLine line;

	while (tokenize_next_line(&reader, &line))
	{
		for (const HbaField *f = line.fields; f < line.fields + line.n; f++)
		{
			if (rule != NULL && is_module_option(rule, &f->words[0]))
				continue;
			buf_put_varint(out, f->n);
			for (const HbaWord *word = f->words; word < f->words + f->n; word++)
			{
				buf_put_u8(out, word->is_quoted);
				buf_put_bytes(out, word->text);
			}
		}
		/* the end of the line: a real field has at least one word */
		buf_put_varint(out, 0);
	}
	mcx_destroy(reader.mcx);
}

/* Is this word a NAME=VALUE option that the rule passes to its module? */
static bool
is_module_option(const HbaRule *rule, const HbaWord *word)
{
	Cursor settings = cursor_make(rule->settings);
	Bytes name;
	Bytes value;

	while (word->column > rule->method_column &&
		   module_setting_next(&settings, &name, &value))
	{
		if (word->text.len > name.len && word->text.data[name.len] == '=' &&
			bytes_equal(bytes_make(word->text.data, name.len), name))
			return true;
	}
	return false;
}
