/*
 * ctl.h
 *    What the parts of clav_ctl share.
 */
#ifndef CTL_H
#define CTL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdio.h>
#include <sys/types.h>

#include "lib/buf.h"

/* what init --etcd-config takes over; zeros without that option */
typedef struct CtlEtcd
{
	const char **flags; /* "--name=value" */
	int nflags;
	Bytes trusted_cas; /* PEM */
	Bytes revocation_list;
	/* clients may have certificates whose names meant nothing to etcd */
	bool ignores_common_names;
} CtlEtcd;

typedef struct CtlOptions
{
	const char *data_dir;
	/*
	 * Has the settings and tls/, or admin/ and the members of a cluster.  It is
	 * data_dir unless has_config_dir.
	 */
	const char *config_dir;
	bool has_config_dir;
	const char *log_file;	/* start: where the server's lines go */
	const char *mode;		/* stop: smart, fast, immediate */
	const char *hosts;		/* init: names for the certificates, or NULL */
	const char *cluster;	/* init: the members of a new cluster */
	const char *new_member; /* init: one more member for it */
	const char *old_member; /* init: a member to take off its list */
	const char *ca_cert;	/* init --cluster: an existing CA, or NULL */
	const char *ca_key;
	bool is_for_systemd;	   /* init --cluster, --add */
	bool with_passwords;	   /* init --auth */
	bool requires_certificate; /* likewise, even with a password */
	bool with_web;			   /* likewise */
	const char *etcd_config;   /* init --cluster; NULL: not given */
	CtlEtcd etcd;
	const char *source_dir;	 /* init --add: the member whose policy it gets */
	bool with_auth;			 /* init */
	const char *audit_file;	 /* init --auth; NULL: the default */
	const char *audit_reads; /* init --auth; NULL: none */
	const char *key_dir;	 /* init --encrypt; NULL: no encryption */
	const char *ca_dir;		 /* of a single server's CA; NULL: DIR/tls */
	int days;				 /* issue, expiry; -1: not given */
	bool is_for_peers;		 /* change-ca */
	bool is_forced;			 /* --force */
	int timeout_sec;
	bool with_tls;
	int nserver_args; /* behind "--" */
	char **server_args;
	int noperands; /* what follows the options */
	char **operands;
	const char *program; /* argv[0]; the server is in the same directory */
} CtlOptions;

/* exit statuses, as an init system understands them */
#define CTL_OK 0
#define CTL_FAILED 1
#define CTL_USAGE 2
#define CTL_NOT_RUNNING 3
#define CTL_EXPIRING 4

/* the directories of claviger.service, for init --systemd */
#define CTL_UNIT_CONFIG_DIR "/etc/claviger"
#define CTL_UNIT_DATA_DIR "/var/lib/claviger"
#define CTL_UNIT_ARCHIVE_DIR "/var/backups/claviger/archive"

extern int ctl_init(const CtlOptions *options);
extern int ctl_cluster_init(const CtlOptions *options);
extern int ctl_cluster_add(const CtlOptions *options);
extern int ctl_cluster_remove(const CtlOptions *options);
extern int ctl_cluster_renew(const CtlOptions *options);
extern void ctl_cluster_check_renewal(const CtlOptions *options);
extern void ctl_cluster_check_ca(const CtlOptions *options);
extern int ctl_start(const CtlOptions *options);
extern int ctl_force_new_cluster(const CtlOptions *options);
extern int ctl_stop(const CtlOptions *options);
extern bool ctl_may_stop(const CtlOptions *options);
extern int ctl_restart(const CtlOptions *options);
extern int ctl_status(const CtlOptions *options);
extern int ctl_reload(const CtlOptions *options);
extern int ctl_rotate_key(const CtlOptions *options);
extern int ctl_rescue(const CtlOptions *options);
extern int ctl_hba_check(const CtlOptions *options);
extern int ctl_issue(const CtlOptions *options);
extern int ctl_renew(const CtlOptions *options);
extern int ctl_expiry(const CtlOptions *options);
extern int ctl_change_ca(const CtlOptions *options);
extern int ctl_revoke(const CtlOptions *options);

/* Create the data directory if necessary, and EXTERNAL_FILE in it, or exit. */
extern void ctl_require_config_file(const char *data_dir);
extern void ctl_reject_cluster_dir(const char *data_dir);
extern void ctl_put_sample_settings(Buf *out);

/* Write the path of another program of this installation. */
extern void ctl_program_path(const CtlOptions *options, const char *name,
							 char *path, size_t size);

/*
 * Make the arguments for execv(): the path of the server, flag if it is not
 * NULL, the data directory, and the arguments behind "--".  The array ends
 * with NULL, and lasts until the next call.
 */
extern char **ctl_server_args(const CtlOptions *options, const char *flag);

/*
 * Load the settings for these arguments into the guc_ variables.  False,
 * without a message, if they have a mistake.
 */
extern bool ctl_read_settings(char **args);

/*
 * Load the settings from outside the data directory: those of -C, of the
 * environment, and behind "--".  Only these can name a master key, so
 * encrypt_is_configured() and encrypt_load_keys() work afterwards.  Ends the
 * program after a mistake, or if an encrypted directory has configuration.
 */
extern void ctl_load_settings(const CtlOptions *options);

/* The same without the check of locations: use no file that they name. */
extern void ctl_peek_settings(const CtlOptions *options);

/*
 * Run the server in the foreground with a flag that makes it end by itself,
 * such as --check.  True if its exit status is 0.
 */
extern bool ctl_run_server(const CtlOptions *options, const char *flag);

/*
 * Find the postmaster of the data directory.  Returns CTL_OK, or another exit
 * status after a message.
 */
extern int ctl_server_pid(const CtlOptions *options, pid_t *pid);

/*
 * Write down for ctl_restart() how the server with this process id was started.
 * A failure is only a warning.
 */
extern void ctl_record_start(const CtlOptions *options, pid_t pid);

/* End the program if ctl_encrypt_init() could not create the missing keys. */
extern void ctl_encrypt_check(const CtlOptions *options);

/*
 * For init --encrypt, else nothing: make the keys that the directory of keys
 * lacks, and append the settings that name them.  A server that this process
 * runs gets them too.  Ends the program after an error.
 */
extern void ctl_encrypt_init(const CtlOptions *options, Buf *settings);

/*
 * After that, for a member on another host: copy the keys that it needs into
 * dir, and append settings that name them in target_dir, its path on that host.
 */
extern void ctl_encrypt_copy(const CtlOptions *options, const char *dir,
							 const char *target_dir, Buf *settings);

/* Do the loaded settings name a master key, or does dir have a keyring? */
extern bool ctl_is_encrypted(const char *dir);

/* ---- ctl_startlog.c: what a server writes while it starts ---- */

#define STARTLOG_SOURCES 2 /* the server's stderr, and log_outputs */
#define STARTLOG_BYTES 4096

typedef struct StartLog
{
	int write_fd;					/* for the server's stdout and stderr */
	int read_fds[STARTLOG_SOURCES]; /* -1: none */
	char text[STARTLOG_BYTES];		/* the newest that was read */
	size_t len;
	bool is_cut; /* there was more before it */
} StartLog;

/*
 * Open the log before the server is started.  The server's setting is passed in
 * log_outputs.  If log_file is NULL, clav_ctl reads the log through a pipe
 * until the server serves; later lines are lost.  Returns false after a
 * message.
 */
extern bool startlog_open(StartLog *log, const char *log_file,
						  const char *log_outputs);
/* after the fork: close the end that only the server uses */
extern void startlog_begin(StartLog *log);
/* read what has been written meanwhile */
extern void startlog_follow(StartLog *log);
extern void startlog_print(StartLog *log, FILE *out);

/* ---- ctl_initcheck.c: will the new server start? ---- */

/* End the program unless it can create dir or write to it.  dir may be NULL. */
extern void ctl_check_writable(const char *dir, bool may_make_parents);

/*
 * For --auth, before any file is written: end the program if this user or host
 * cannot use the generated rules and modules.  A problem with modules is only a
 * warning unless a server runs_here.  Reads guc_module_sandbox.
 */
extern void ctl_check_auth(const CtlOptions *options, bool runs_here);

/*
 * Run claviger --check on the new settings.  Returns false after a message.
 */
extern bool ctl_check_start(const CtlOptions *options, const char *data_dir,
							const char *settings_file);

/* Do the server's flags replace the modules of init --auth? */
extern bool ctl_has_own_modules(const CtlOptions *options);

/* ---- ctl_etcd.c ---- */

extern void ctl_etcd_adopt(CtlOptions *options);

/* ---- ctl_members.c: the members of a cluster ---- */

#define CTL_MAX_MEMBERS 32
/* stands beside the directories of the members */
#define CTL_ADMIN_DIR "admin"

typedef struct CtlMember
{
	char name[64];
	char host[200];
	char url_host[202]; /* an IPv6 address in brackets */
	bool is_loopback;
	int client_port;
	int peer_port;
} CtlMember;

typedef struct CtlMembers
{
	int n;
	CtlMember all[CTL_MAX_MEMBERS];
} CtlMembers;

/* Add the members of a list, or of a file.  False after a message. */
extern bool ctl_members_add(CtlMembers *members, const char *list);
extern bool ctl_members_read(CtlMembers *members, const char *path);
/* Remove the member with this name.  False after a message. */
extern bool ctl_members_remove(CtlMembers *members, const char *name);
extern bool ctl_members_share_host(const CtlMember *a, const CtlMember *b);
extern void ctl_members_format(const CtlMembers *members, Buf *out);

/* ---- ctl_memberpolicy.c: HBA rules, modules and other shared settings ---- */

/*
 * Both functions write files into dir, the absolute path of a new member's
 * directory, and append lines for its claviger.conf to settings.  After an
 * error they end the program with a message.
 */

/*
 * For init --auth: HBA rules, a limit on failed logins, and an audit.
 * shares_host: some members of the cluster run on the same host.
 */
extern void ctl_memberpolicy_create(const CtlOptions *options, const char *dir,
									bool shares_host, Buf *settings);
extern void ctl_memberpolicy_print_logins(const CtlOptions *options);

/*
 * The policy of the member in source_dir, for the last one of members.  Prints
 * what the operator has still to copy or to set.  Returns the new data_dir, or
 * NULL if dir is the data directory.  target_dir is the path of dir on the new
 * member's host.
 */
extern const char *ctl_memberpolicy_copy(const char *source_dir,
										 const char *dir,
										 const char *target_dir,
										 const CtlMembers *members,
										 Buf *settings);

/* End the program if a server on this host could not write its audit log. */
extern void ctl_memberpolicy_check_audit(const CtlOptions *options,
										 const char *dir);

/* ---- certificates ---- */

#define CTL_CA_DAYS 3650
#define CTL_LEAF_DAYS 365
#define CTL_MAX_DAYS 36500
#define CTL_DAY_S (24 * 3600)
/* in the directory of the CA: the certificates of clav_ctl issue */
#define CTL_CLIENTS_DIR "clients"

/* in the same directory: the alternative name that client certificates get */
#define CTL_CLIENT_HOST_FILE "client-host"
/* of claviger-snapshot.service */
#define CTL_BACKUP_USER "backup"

/* The contents of that file as CertRequest.alternative_names; NULL: none. */
extern const char *ctl_client_names(const char *ca_dir);

/* Is DIR that of init --cluster, and no data directory? */
extern bool ctl_is_cluster(const CtlOptions *options);

/* The directory with the keys of the CAs; the text is never freed. */
extern const char *ctl_ca_dir(const CtlOptions *options);

/*
 * The same for a command that writes: waits for other such commands.  Ends the
 * program after a message if a single server's CA has no key, or DIR is another
 * user's.
 */
extern const char *ctl_lock_ca_dir(const CtlOptions *options);

/* clav_ctl renew, after ctl_lock_ca_dir() */
extern int ctl_renew_locked(const CtlOptions *options, const char *ca_dir);

/* End the program if ctl_make_certificates() would refuse these arguments. */
extern void ctl_check_certificates(const char *dir, const char *hosts);

/* CA, server and root-user certificates in dir; false after a message */
extern bool ctl_make_certificates(const char *dir, const char *hosts);

#endif /* CTL_H */
