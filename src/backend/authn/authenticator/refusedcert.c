/*
 * refusedcert.c
 *    Records refused client certificates in the table denials.
 *
 * Anybody who can connect can cause a refusal, so refusals must not displace
 * anything else.  Their rows are those of the authenticator, which no
 * connection shares.  A client that keeps retrying occupies only one row.
 */
#include "server.h"

/* this layer and below */
#include "authenticator.h"
#include "authz/denials.h"

/* as many as PROCSTAT_DENIALS has records */
#define NROWS 10

typedef struct RefusalRow
{
	uint8_t address[16];
	RefusedCertificate refused;
	uint64_t sequence; /* of its latest refusal; 0: unused */
} RefusalRow;

static RefusalRow rows[NROWS];
static uint64_t nrefusals;

static RefusalRow *choose_row(const HbaOrigin *origin,
							  const RefusedCertificate *refused);

/* Record a backend's report.  Only the address in the record is reliable. */
void
refusedcert_note(const HbaOrigin *origin, RefusedCertificate *refused)
{
	char address[ADDRESS_TEXT_BYTES];
	RefusalRow *row;

	certid_terminate(&refused->summary);
	row = choose_row(origin, refused);
	memcpy(row->address, origin->address, sizeof(row->address));
	row->refused = *refused;
	row->sequence = ++nrefusals;
	denials_note_certificate((uint32_t) (row - rows),
							 hba_address_text(origin, address), refused);
}

/* The row of the same refusal, or else the least recently used one. */
static RefusalRow *
choose_row(const HbaOrigin *origin, const RefusedCertificate *refused)
{
	RefusalRow *oldest = rows;

	for (RefusalRow *row = rows; row < rows + NROWS; row++)
	{
		if (memcmp(row->address, origin->address, sizeof(row->address)) == 0 &&
			memcmp(&row->refused, refused, sizeof(*refused)) == 0)
			return row;
		if (row->sequence < oldest->sequence)
			oldest = row;
	}
	return oldest;
}
