/*
 * catalogue.h
 *    PostgreSQL's catalogue: what its clients ask to learn which tables, types
 *    and users there are.
 */
#ifndef CONSOLE_ENGINE_CATALOGUE_H
#define CONSOLE_ENGINE_CATALOGUE_H

#include "rowsource.h"
#include "storage/cow/cowtree.h"

/* oids of the catalogue, as in PostgreSQL */
#define OID_PG_CLASS 1259
#define OID_PG_CATALOG 11 /* schemas */
#define OID_PUBLIC 2200
#define OID_INFORMATION_SCHEMA 13000
#define OID_OWNER 10			 /* owns everything */
#define OID_PREDEFINED_ROLE 6000 /* the first one */
#define OID_DATABASE 20000
#define OID_TABLESPACE 1663

#define CATALOGUE_DATABASE "claviger"
#define CATALOGUE_OWNER "root"

/*
 * a row of each table, for example struct pg_class_row with the field relname
 */
#define CATALOGUE(schema, name, oid, rows) \
	struct name##_row \
	{
#define COLUMN(name, type) RowValue name;
#define CATALOGUE_END(name) \
	} \
	;
#include "cataloguelist.h"

/*
 * the state of all scans of the catalogue; each function below uses what it
 * needs
 */
typedef struct CatalogueScan
{
	uint32_t i;
	uint32_t j;
	bool is_begun;
	CowCursor cursor;
	const CowItem *item;
} CatalogueScan;

/* The functions that cataloguelist.h names. */
#define CATALOGUE(schema, name, oid, rows) \
	extern RowStep rows(RowScan *scan, void *row);
#define COLUMN(name, type)
#define CATALOGUE_END(name)
#include "cataloguelist.h"

/* The table at this position in cataloguelist.h; NULL: there are no more. */
extern const RowSource *catalogue_get(uint32_t i);

/*
 * Begin a row: numbers are 0 and booleans false, because clients rarely think
 * of NULL in these tables.  Other columns stay NULL.
 */
extern void catalogue_clear_row(const RowScan *scan, RowValue *row);

extern uint32_t catalogue_schema_oid(const char *schema);

/* a type that the catalogue knows */
typedef struct CatalogueType
{
	uint32_t oid;
	const char *name;  /* "int4" */
	const char *title; /* as SQL calls it: "integer"; NULL: the name */
	int16_t len;	   /* in bytes; -1: it varies */
	char category;
	uint32_t element; /* of an array */
	uint32_t array;	  /* 0: none */
	uint32_t input;	  /* the oid of its input function */
	const char *input_name;
} CatalogueType;

/* The type at this position; NULL: there are no more. */
extern const CatalogueType *catalogue_type(uint32_t i);
extern const CatalogueType *catalogue_find_type(uint32_t oid);

/*
 * Users and roles are both in pg_roles.  Their oids are good as long as the
 * version.
 */
extern uint32_t catalogue_user_oid(const StoreVersion *v, Bytes name);
extern uint32_t catalogue_role_oid(const StoreVersion *v, Bytes name);

/* The name of the user or role with this oid; empty: there is none. */
extern Bytes catalogue_person(const StoreVersion *v, int64_t oid,
							  bool *is_user);

/*
 * The value in pg_settings, which may be in mcx; NULL: there is no such
 * setting.
 */
extern const char *catalogue_setting(const RowView *view, const char *name,
									 MemContext *mcx);

#endif /* CONSOLE_ENGINE_CATALOGUE_H */
