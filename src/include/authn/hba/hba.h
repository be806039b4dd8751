/*
 * hba.h
 *    HBA rules: which user may connect from where, and by which method.
 *
 * The rules are those of claviger_hba.conf, as in PostgreSQL's pg_hba.conf.
 * The first rule that fits connection, user and address decides.  Rules with a
 * map use claviger_ident.conf.
 *
 * Without the file there are no rules (a NULL Hba), and the server behaves like
 * etcd.
 *
 * The texts come from the files; nothing here opens a file or looks at the
 * store, so that every process can use the rules.
 */
#ifndef AUTHN_HBA_HBA_H
#define AUTHN_HBA_HBA_H

#include <stdbool.h>
#include <stdint.h>

#include "claviger/module.h"
#include "common/certid.h"
#include "lib/buf.h"
#include "lib/bytes.h"
#include "utils/mmgr.h"

#define HBA_FILE "claviger_hba.conf"
#define IDENT_FILE "claviger_ident.conf"

typedef enum HbaMethod
{
	HBA_TRUST,	  /* any password; without one, the rule's one user */
	HBA_CERT,	  /* the client's certificate */
	HBA_PASSWORD, /* the password that is stored in the server, then a token */
	HBA_TOKEN,	  /* a token of the server, but no login */
	HBA_PEER,	  /* the operating system's user behind a Unix socket */
	HBA_REJECT,
	HBA_MODULE
} HbaMethod;

/* the option clientcert */
typedef enum HbaClientCert
{
	HBA_CLIENTCERT_OFF,
	HBA_CLIENTCERT_CA,	/* verify-ca: any verified certificate */
	HBA_CLIENTCERT_FULL /* verify-full: its CN is the user's name, too */
} HbaClientCert;

/* The certificate of a connection's client; zeros: there is none. */
typedef struct HbaCertificate
{
	bool is_verified;
	char common_name[128];			/* empty: it has none, or a longer one */
	char serial[CERT_SERIAL_BYTES]; /* for the audit */
} HbaCertificate;

/* a host chooses the rest of its IPv6 address freely */
#define HBA_IPV6_NETWORK_BYTES 8

/* Where a connection comes from. */
typedef struct HbaOrigin
{
	bool is_local;	 /* a Unix socket */
	bool is_console; /* a listener of listen_console or listen_web */
	bool is_tls;
	bool is_plain;	/* neither: the listener takes both, and the client has not
					   begun; then only the type host fits */
	bool is_shared; /* the address stands for many clients: a Unix socket, or
					   one of load_balancers */
	uint8_t address[16];		/* IPv6; IPv4 as ::ffff:a.b.c.d */
	uint16_t port;				/* of the client, for messages */
	HbaCertificate certificate; /* no part of the choice of a rule */
} HbaOrigin;

typedef struct HbaRule
{
	int line;
	int method_column;
	Bytes text; /* as in the file */
	HbaMethod method;
	HbaClientCert clientcert;
	bool is_cert_sufficient; /* PASSWORD: also admits as the method cert does */
	bool is_for_console;	 /* its type is console */
	const char *map;		 /* in claviger_ident.conf; NULL: names are equal */
	const char *issuer;		 /* the subject of a trusted CA; NULL: any CA */

	/* MODULE */
	const char *module;
	Bytes settings;		   /* its options, module_setting_add() */
	uint32_t module_id;	   /* for LoginMethod */
	bool checks_passwords; /* these four: see clav_declare_method() */
	bool checks_tokens;
	bool verifies_jwts;
	Bytes source;
	uint64_t keys_digest; /* of its clav_declare_keys() */
	Bytes conditions;	  /* ModuleReport.conditions */
} HbaRule;

typedef struct Hba Hba;

/*
 * Parse the texts of both files.  The result is in mcx and has copies of all it
 * needs.  NULL with one line in error, which names file, line and column.
 */
extern Hba *hba_parse(Bytes rules, Bytes maps, MemContext *mcx, char *error,
					  size_t error_size);

/*
 * Tell the rules what their modules have declared.  The list has an entry for
 * each rule with a module, in their order, and the rules borrow from it.  Until
 * then, each module is taken to check both passwords and tokens.
 */
extern void hba_declare(Hba *hba, Bytes list);
extern void hba_add_declaration(Buf *list, ClavCredentials credentials,
								Bytes source, Bytes claims, Bytes conditions);

/* an entry of the setting `modules` */
typedef struct HbaModule
{
	const char *module;
	Bytes settings; /* module_setting_add() */
} HbaModule;

/*
 * Parse the setting `modules`: "NAME OPTION=VALUE ...; NAME ...".  The list is
 * in mcx.  Returns false with a line in error.
 */
extern bool hba_parse_modules(const char *text, MemContext *mcx,
							  HbaModule **list, uint32_t *n, char *error,
							  size_t error_size);

/* What a client presents.  A search skips the rules that do not concern it. */
typedef enum HbaCredential
{
	HBA_BY_ANYTHING,  /* no rule is skipped */
	HBA_BY_PASSWORD,  /* or the server's token from such a login */
	HBA_BY_CONNECTION /* a certificate, a Unix socket, or nothing */
} HbaCredential;

/* The user whom a rule must fit. */
typedef struct HbaUser
{
	Bytes name;
	bool (*has_role)(const struct HbaUser *user, Bytes role);
	const void *arg; /* for has_role */
	HbaCredential credential;
	/* the trusted CA, if a certificate identifies the user; otherwise empty */
	Bytes issuer;
	bool is_unqualified; /* whatever the maps say, as in data format 8 */
} HbaUser;

/*
 * The first rule behind `after` that fits; NULL if none does: then the user is
 * refused.  after is NULL for the first of all.  The result is also NULL if a
 * regular expression on the way reaches a limit.
 */
extern const HbaRule *hba_find(const Hba *hba, const HbaOrigin *origin,
							   const HbaUser *user, const HbaRule *after);

/*
 * Like hba_find(), for a caller that goes on if no rule fits.  *rule is `after`
 * and then the result.  Returns false if a regular expression reaches a limit.
 */
extern bool hba_search(const Hba *hba, const HbaOrigin *origin,
					   const HbaUser *user, const HbaRule **rule);

/*
 * Append a warning (buf_put_bytes()) for each likely mistake in the rules: root
 * cannot log in, one rule hides another, or two sources share or claim the same
 * user names.
 */
extern void hba_lint(const Hba *hba, Buf *warnings);

/*
 * Likewise for rules with different keys that can accept the same JWT. `claims`
 * has the ModuleReport.claims of each rule with a module (buf_put_bytes()).
 */
extern void hba_lint_tokens(const Hba *hba, Bytes claims, Buf *warnings);

/* What becomes of the ways in which a user can connect, over all origins. */
typedef struct HbaChange
{
	bool loses; /* some origin is refused now, or needs other credentials */
	bool gains; /* some origin is new, or accepts other credentials */
	bool is_admitted; /* afterwards, from some origin */
} HbaChange;

/*
 * Compare what the rules permit to a user before and after a change of roles.
 */
extern HbaChange hba_compare(const Hba *hba, const HbaUser *before,
							 const HbaUser *after);

/*
 * Origin i of a list that has every case which the rules can tell apart, both
 * with loopback addresses and with others.  False at the end of the list.  hba
 * may be NULL.
 */
extern bool hba_sample_origin(const Hba *hba, size_t i, HbaOrigin *origin);

/* The next rule that fits the origin, whatever the user. */
extern const HbaRule *hba_next(const Hba *hba, const HbaOrigin *origin,
							   const HbaRule *after);

/* The next of all rules, to show them; after: NULL for the first. */
extern const HbaRule *hba_next_rule(const Hba *hba, const HbaRule *after);

/* The next rule with a module; after: NULL for the first. */
extern const HbaRule *hba_next_module(const Hba *hba, const HbaRule *after);
extern bool hba_has_method(const Hba *hba, HbaMethod method);
/* The first rule with the option clientcert; NULL: there is none. */
extern const HbaRule *hba_first_clientcert(const Hba *hba);
/* Can roles or the data format make a difference to any rule? */
extern bool hba_names_roles(const Hba *hba);
/* Does a USER column have this +role? */
extern bool hba_names_role(const Hba *hba, Bytes role);

/* Does the origin's certificate satisfy the rule's option clientcert? */
extern bool hba_rule_accepts_certificate(const HbaRule *rule,
										 const HbaOrigin *origin, Bytes user);

/*
 * Does the origin's certificate satisfy each rule that may let this user in?
 * These are the first rule that fits and, behind the rule of a module, the next
 * one, because a token does not tell which of them has permitted its login.
 * Unless is_stored, rules with password and trust do not count, nor does a
 * module whose map cannot give the name.  False if a regular expression reaches
 * a limit.
 */
extern bool hba_accepts_certificate(const Hba *hba, const HbaOrigin *origin,
									const HbaUser *user, bool is_stored);

/*
 * Do both rules name the same module with the same options and map?  If so, an
 * answer of that module holds for both.  False if either has another method.
 */
extern bool hba_has_same_module(const HbaRule *a, const HbaRule *b);

/*
 * Is this an administrator whom the USER column does not name literally?  The
 * role clav_snapshot counts too, because it reveals all keys and hashes.
 */
extern bool hba_is_unnamed_administrator(const HbaRule *rule,
										 const HbaUser *user);

/*
 * Can the module of this rule authenticate anybody as this stored user?  False
 * if its map cannot produce the name, if the name belongs to another source, or
 * if the user is an unqualified administrator whom neither the rule nor the map
 * names.
 */
extern bool hba_module_can_yield(const Hba *hba, const HbaRule *rule,
								 const HbaUser *user);

/* Can a certificate alone identify a user under this rule? */
extern bool hba_is_certificate_rule(const HbaRule *rule);

/* Does a rule have the option issuer? */
extern bool hba_names_issuers(const Hba *hba);

/*
 * For reports, which know no certificate: the next rule behind `after` that has
 * an issuer and can admit the user with a certificate from that CA, or NULL.
 */
extern const HbaRule *hba_find_with_issuer(const Hba *hba,
										   const HbaOrigin *origin,
										   const HbaUser *user,
										   const HbaRule *after);

/*
 * Append a warning if an issuer is not among cas (tls_authority_names()), or if
 * a rule without an issuer leaves root to several CAs.
 */
extern void hba_check_issuers(const Hba *hba, Bytes cas, Buf *warning);

/* Does the USER column match, whatever the origin and the earlier rules? */
extern bool hba_rule_fits_user(const HbaRule *rule, const HbaUser *user);

/* The user of a rule for exactly one user, by name; else empty. */
extern Bytes hba_only_user(const HbaRule *rule);

/*
 * Add the users that a name is mapped to, as buf_put_bytes() writes them.  A
 * byte follows each, which is 1 if its line spells it out up to a colon.
 * system is a name with its kind before it: "CN:alice", "DNS:host.example",
 * "URI:spiffe://x", "email:a@b", "OS:alice".  Without a map, a CN and a user of
 * the operating system are themselves.  Returns false if a regular expression
 * reaches a limit; then the caller must give the connection no user.
 */
extern bool hba_map(const Hba *hba, const HbaRule *rule, Bytes system,
					Buf *users);

/*
 * Add the inputs of the policy digest (common/memberpolicy.h) for rules and
 * maps. hba may be NULL; maps is the text that hba_parse() has got.
 */
extern void hba_describe(const Hba *hba, Bytes maps, Buf *inputs);

/*
 * Append the rules as a text for hba_parse(), without the options of modules,
 * which may be secret.
 */
extern void hba_put_rules(const Hba *hba, Buf *out);

/* Extend a LoginMethod.declined_by by the module of a rule.  Never 0. */
extern uint32_t hba_add_declined(uint32_t declined_by, const HbaRule *rule);

extern const char *hba_method_name(const HbaRule *rule);

/*
 * Read an address as in a rule, without a length.  Returns false if it is none.
 */
extern bool hba_parse_address(const char *text, uint8_t address[16]);
extern bool hba_address_is_ipv4(const uint8_t address[16]);
extern bool hba_address_is_loopback(const uint8_t address[16]);

/* A client's address: "192.0.2.7", or "local".  The result points into text. */
#define ADDRESS_TEXT_BYTES 48
extern Bytes hba_address_text(const HbaOrigin *origin,
							  char text[ADDRESS_TEXT_BYTES]);

/* The same with the port: "192.0.2.7:40112", or "unix".  Returns text. */
#define PEER_TEXT_BYTES (ADDRESS_TEXT_BYTES + 8)
extern const char *hba_peer_text(const HbaOrigin *origin,
								 char text[PEER_TEXT_BYTES]);

#endif /* AUTHN_HBA_HBA_H */
