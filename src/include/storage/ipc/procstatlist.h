/*
 * procstatlist.h
 *    The kinds of process statistics: PROCSTAT(symbol, greatest number of
 *    records of a process, bytes of a record).
 *
 * No include guard: the list is expanded where it is needed.
 */
PROCSTAT(PROCSTAT_CERTIFICATE, 1, 480)	/* request/clientcert.h */
PROCSTAT(PROCSTAT_DENIALS, 10, 1200)	/* authz/denials.h */
PROCSTAT(PROCSTAT_LOG, 50, 640)		/* storage/ipc/procstat_log.h */
/* the following kinds are transient: they end with their backend */
PROCSTAT(PROCSTAT_WATCHES, 500, 256)	/* storage/ipc/procstat_watch.h */
PROCSTAT(PROCSTAT_CREDENTIALS, 8192, 200)	/* storage/ipc/procstat_credential.h */
