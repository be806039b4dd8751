/*
 * hba_check.h
 *    The HBA rules in force, and what they permit.
 *
 *  files --postmaster--> hba_install() --fork--> backends, authenticator
 *                    \-- PUBLISHED_HBA --at a reload--> hba_install()
 *
 * Without claviger_hba.conf there are no rules, and the server behaves like
 * etcd: the CN of a certificate counts if client_cert_auth is on, and everybody
 * may log in from everywhere.
 */
#ifndef AUTHN_HBA_HBA_CHECK_H
#define AUTHN_HBA_HBA_CHECK_H

#include <stdbool.h>

#include "authn/hba/hba.h"
#include "authn/hba/hba_owner.h"
#include "common/identity.h"
#include "lib/buf.h"
#include "storage/cow/store.h"

/*
 * Make the text that hba_install() reads.  has_rules: claviger_hba.conf exists.
 * modules: the setting of this name.  The caller may append the list of
 * hba_declare().
 */
extern void hba_encode_files(bool has_rules, Bytes rules, Bytes maps,
							 Bytes modules, Buf *out);

/*
 * Put rules into force in this process.  On a mistake returns false with a line
 * in error, and the old rules stay.  Success invalidates all earlier results of
 * the functions below.
 */
extern bool hba_install(Bytes text, char *error, size_t error_size);

/* Return the rules in force, and keep hba_install() from ever freeing them. */
extern const Hba *hba_keep_current(void);

/* Would hba_install() of this text change nothing? */
extern bool hba_is_installed(Bytes text);

/*
 * Backend: the rules of this process are those of this reload generation
 * (storage/ipc/control.h).
 */
extern void hba_set_generation(uint64_t reload_generation);
/* False if they may be older than the last reload. */
extern bool hba_is_up_to_date(void);

/* NULL: there are none. */
extern const Hba *hba_current(void);

/* The setting `modules`, as it is in force. */
extern const char *hba_modules_setting(void);
/* the text of the identity maps in force */
extern Bytes hba_maps_text(void);

/*
 * The module at this position of the setting `modules`; NULL: there are no
 * more.
 */
extern const HbaModule *hba_hook_module(uint32_t i);

/*
 * The first rule behind `after` for this identity and origin; see hba_find().
 * The roles are those of identity_roles().  The
 * credential is the connection for IDENTITY_CN, and otherwise a password.
 */
extern const HbaRule *hba_find_for_identity(const StoreVersion *v,
											const HbaOrigin *origin,
											const Identity *identity,
											const HbaRule *after);

/* The rule that applies to a user whose credential is not known, or NULL. */
extern const HbaRule *hba_find_for_report(const StoreVersion *v,
										  const HbaOrigin *origin,
										  const Identity *identity);

/*
 * Where a client of etcd's API comes from, if it runs where the console session
 * with this origin does: 127.0.0.1 stands in for a Unix socket, unless clients
 * have such a socket too.
 */
extern HbaOrigin hba_origin_beside(HbaOrigin session);

/* hba_accepts_certificate() for the rules in force, which must exist. */
extern bool hba_permits_certificate(const StoreVersion *v,
									const HbaOrigin *origin,
									const Identity *identity);

/*
 * May the module of this rule let this user in by a password?  The user's own
 * rule must name the same module with the same module options; it need not be
 * this rule.  No earlier rule may decide about the user: each one that fits
 * must name a module that was called, and has returned "not mine".  All of
 * these rules must also fit `shown`, the name in the login. The origin must
 * also have the certificate that the user needs.
 */
extern bool hba_permits_module_user(const StoreVersion *v,
									const HbaOrigin *origin,
									const Identity *identity,
									const Identity *shown, const HbaRule *rule);

typedef enum HbaTokenResult
{
	HBA_TOKEN_PERMITTED,
	HBA_TOKEN_OTHER_USER,	 /* the USER column does not match */
	HBA_TOKEN_OVERRULED,	 /* an earlier rule decides about the user */
	HBA_TOKEN_NO_CERTIFICATE /* clientcert is not satisfied */
} HbaTokenResult;

/* May this user come in with a token that this rule's module has accepted? */
extern HbaTokenResult hba_check_external_token(const StoreVersion *v,
											   const HbaOrigin *origin,
											   const Identity *identity,
											   const HbaRule *rule);

/* hba_name_owner() for the rules and the data format in force. */
extern HbaNameOwner hba_owner_in_force(const StoreVersion *v,
									   const HbaRule *rule, Bytes name);

/* Is the name qualified, by the rules and the data format in force? */
extern bool hba_is_qualified_name(const StoreVersion *v, Bytes name);

/*
 * Could a module authenticate a client of this name if it were not stored?
 * This is known only for the names that a map claims; see hba_owner.h.
 */
extern bool hba_is_external_name(const StoreVersion *v, Bytes name);

/* hba_is_unnamed_administrator() for a name, with its stored roles. */
extern bool hba_is_reserved_user(const StoreVersion *v, const HbaRule *rule,
								 Bytes name);

/* The method of a login for which hba_permits_module_user() was true. */
extern LoginMethod hba_module_method(const StoreVersion *v,
									 const HbaOrigin *origin,
									 const Identity *identity,
									 const HbaRule *rule);

/*
 * May a client with this origin use this token?  The rules must admit its user,
 * and must not demand a check that its login has not passed.
 */
extern bool hba_permits_token(const StoreVersion *v, const HbaOrigin *origin,
							  const Identity *identity);

/*
 * The user of a connection that shows no token: the user whom its certificate,
 * the operating system or a rule with trust names.  names: system names as
 * hba_map() takes them, written by buf_put_bytes().  The user is appended to
 * `user`; nothing: there is none.
 * issuer is as in HbaUser.  Returns the rule that has decided, or NULL.
 */
extern const HbaRule *hba_connection_user(const StoreVersion *v,
										  const HbaOrigin *origin, Bytes names,
										  Bytes issuer, Buf *user);

/* Can the module of any rule give this role?  There must be rules. */
extern bool hba_module_can_give(Bytes role);

/* Does any rule have this method? */
extern bool hba_uses_method(HbaMethod method);

/* Can a change of roles, or of the data format, change which rule decides? */
extern bool hba_uses_roles(void);

#endif /* AUTHN_HBA_HBA_CHECK_H */
