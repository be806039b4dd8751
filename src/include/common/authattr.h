/*
 * authattr.h
 *    The optional attributes of users and roles (authattrlist.h).
 */
#ifndef COMMON_AUTHATTR_H
#define COMMON_AUTHATTR_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/buf.h"

/* The numbers are the tags. */
typedef enum AuthAttr
{
#define AUTHATTR(symbol, ...) symbol,
#include "common/authattrlist.h"
#undef AUTHATTR
} AuthAttr;

/* not an AuthAttr, so that a switch needs no case for it */
enum
{
	AUTHATTR_END = 0
#define AUTHATTR(...) +1
#include "common/authattrlist.h"
#undef AUTHATTR
};

#define AUTHATTR_FOREACH(attr) \
	for (AuthAttr attr = 0; (int) attr < AUTHATTR_END; attr++)

typedef enum AuthAttrOwner
{
	ATTR_OF_USER,
	ATTR_OF_ROLE
} AuthAttrOwner;

/* a line of authattrlist.h */
typedef struct AuthAttrInfo
{
	uint32_t format;
	AuthAttrOwner owner;
	const char *field;
	uint64_t max;
	const char *set;
	const char *reset;
} AuthAttrInfo;

/* The attributes of one user or role, by tag and by name.  0: not set. */
typedef union AuthAttrs
{
	uint64_t values[AUTHATTR_END];
	struct
	{
#define AUTHATTR(symbol, tag, format, owner, field, ...) uint64_t field;
#include "common/authattrlist.h"
#undef AUTHATTR
	};
} AuthAttrs;

/* what a statement assigns to an attribute; the value 0 removes it */
typedef struct AuthAttrChange
{
	AuthAttr attr;
	uint64_t value;
} AuthAttrChange;

struct Codec;

extern const AuthAttrInfo *authattr_info(AuthAttr attr);
extern bool authattr_any_is_set(const AuthAttrs *attrs);
extern void authattr_encode(const AuthAttrs *attrs, AuthAttrOwner owner,
							Buf *out);
extern bool authattr_decode(Cursor *cur, AuthAttrOwner owner, AuthAttrs *attrs);

extern bool authattr_code_change(struct Codec *c, AuthAttrChange *change);
extern const char *authattr_clause(const AuthAttrChange *change);
extern uint64_t authattr_argument(const AuthAttrChange *change);

#endif /* COMMON_AUTHATTR_H */
