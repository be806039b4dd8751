/*
 * hba_tokens.c
 *    Finds rules that have different keys and can accept the same JWT, for the
 *    warnings at a start or a reload.  No decision about a client depends on this
 *    file.
 *
 * Public keys are public, so any issuer can list the key of another.  The rule
 * that responds first then decides whose user the client is.  Key sets change
 * without a reload, so their contents are not compared.  Two rules are apart
 * only if the claims that their modules have declared exclude each other.
 */
#include "server.h"

/* this layer and below */
#include "authn/hba/hba_owner.h"
#include "common/modulewire.h"
#include "rule.h"

/* a rule that verifies JWTs */
typedef struct JwtRule
{
	const HbaRule *rule;
	Bytes claims; /* ModuleReport.claims */
} JwtRule;

static bool exclude_each_other(Bytes a, Bytes b);
static bool share_value(Bytes a, Bytes b, Bytes claim);
static bool declares(Bytes claims, Bytes claim, const Bytes *value);
static bool share_origin(const Hba *hba, const HbaRule *a, const HbaRule *b);

/* Each rule is reported with the first later rule that can take its tokens. */
void
hba_lint_tokens(const Hba *hba, Bytes claims, Buf *warnings)
{
	MemContext *mcx = mcx_create(NULL, "HBA warnings");
	JwtRule *rules = mcx_alloc(mcx, (hba->n + 1) * sizeof(*rules));
	Cursor cur = cursor_make(claims);
	JwtRule next = {.rule = NULL};
	uint32_t n = 0;

	while ((next.rule = hba_next_module(hba, next.rule)) != NULL &&
		   cursor_get_bytes(&cur, &next.claims))
	{
		if (next.rule->verifies_jwts)
			rules[n++] = next;
	}
	Assert(next.rule == NULL && cursor_left(&cur) == 0);
	for (const JwtRule *a = rules; a < rules + n; a++)
	{
		const JwtRule *b = a + 1;

		while (b < rules + n && (hba_has_same_keys(a->rule, b->rule) ||
								 exclude_each_other(a->claims, b->claims) ||
								 !share_origin(hba, a->rule, b->rule)))
			b++;
		if (b == rules + n)
			continue;
		buf_put_bytes(
			warnings,
			bytes_from_cstr(mcx_printf(
				mcx,
				HBA_FILE
				" lines %d and %d can accept the same token, but get their keys from different places: give each rule its own audience or issuer, or both the same key file or URL",
				a->rule->line, b->rule->line)));
	}
	mcx_destroy(mcx);
}

/*
 * Do both lists require a claim, but with no value in common?  A token whose
 * claim is an array can still satisfy both, if its issuer gives it both values.
 */
static bool
exclude_each_other(Bytes a, Bytes b)
{
	Cursor cur = cursor_make(a);
	Bytes previous = BYTES_EMPTY;
	Bytes name;
	Bytes value;

	while (module_setting_next(&cur, &name, &value))
	{
		if (name.len > 0 && !bytes_equal(name, previous) &&
			declares(b, name, NULL) && !share_value(a, b, name))
			return true;
		previous = name;
	}
	return false;
}

/* Is some value of the claim in both lists? */
static bool
share_value(Bytes a, Bytes b, Bytes claim)
{
	Cursor cur = cursor_make(a);
	Bytes name;
	Bytes value;

	while (module_setting_next(&cur, &name, &value))
	{
		if (bytes_equal(name, claim) && declares(b, claim, &value))
			return true;
	}
	return false;
}

/* Does the list contain the claim with this value?  NULL matches any value. */
static bool
declares(Bytes claims, Bytes claim, const Bytes *value)
{
	Cursor cur = cursor_make(claims);
	Bytes name;
	Bytes found;

	while (module_setting_next(&cur, &name, &found))
	{
		if (bytes_equal(name, claim) &&
			(value == NULL || bytes_equal(found, *value)))
			return true;
	}
	return false;
}

/* Does some connection match the TYPE and ADDRESS columns of both rules? */
static bool
share_origin(const Hba *hba, const HbaRule *a, const HbaRule *b)
{
	HbaOrigin origin;

	for (size_t i = 0; hba_sample_origin(hba, i, &origin); i++)
	{
		if (rule_fits_origin((const Rule *) a, &origin) &&
			rule_fits_origin((const Rule *) b, &origin))
			return true;
	}
	return false;
}
