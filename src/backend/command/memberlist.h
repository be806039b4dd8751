/*
 * memberlist.h
 *    Members as fields of a response.
 */
#ifndef COMMAND_MEMBERLIST_H
#define COMMAND_MEMBERLIST_H

#include "lib/buf.h"
#include "state/membership/member.h"

extern void memberlist_put_one(Buf *out, unsigned field,
							   const MemberInfo *member);
/* in the order of their ids */
extern void memberlist_put_all(Buf *out, unsigned field, const StoreVersion *v);

#endif /* COMMAND_MEMBERLIST_H */
