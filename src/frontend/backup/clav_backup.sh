#!/bin/bash
# clav_backup: saves a snapshot in a directory, verifies it, and removes old ones.
#
# A snapshot gets its final name only when it is verified and synced, and old ones
# are removed only after that.  So a failure or a kill at any moment costs no
# snapshot.  etcdctl makes the connection: operators know its variables, which keep
# passwords out of the command line.
#
# DIR/.uploaded contains an empty file for each snapshot and archive file that the
# upload command has accepted.  Each run uploads the files that have none.
set -euo pipefail
shopt -s nullglob
export LC_ALL=C ETCDCTL_API=3
# etcdctl's own 2 s include the login, which takes longer on a busy server.
export ETCDCTL_DIAL_TIMEOUT=${ETCDCTL_DIAL_TIMEOUT:-30s}
# A backup must not depend on the server's settings and master key.
unset CLAVIGER_CONFIG_FILE
umask 077

bindir=$(dirname "$(realpath "$0")")
# The tarball has its own etcdctl.
PATH+=:$bindir
SNAPSHOT_NAME='/[0-9]{8}T[0-9]{6}Z-r([0-9]+)\.snap$'
keep=7
reserve_mib=512
archive=
upload_command=

print_help() {
	cat <<END
clav_backup saves a verified snapshot of a running server and removes old ones.

Usage: clav_backup [OPTION ...] DIR

Options:
  -k, --keep N         number of snapshots to keep in DIR (default 7)
  -r, --reserve MIB    fail rather than leave less than this much free disk
                       space (default 512)
  -a, --archive DIR    also remove the files in this archive that precede the
                       oldest snapshot
  -u, --upload-command COMMAND
                       run this shell command for each snapshot and archive
                       file that has not been uploaded, with its path in "\$1"
  -h, --help           show this help
  -V, --version        show the version

Specify the server and the user as for etcdctl, with ETCDCTL_ENDPOINTS,
ETCDCTL_USER, ETCDCTL_PASSWORD, ETCDCTL_CACERT, ETCDCTL_CERT and ETCDCTL_KEY.
If there are several endpoints, the snapshot is taken from the most up-to-date
one that responds.  The user must have the role clav_snapshot.
ETCDCTL_DIAL_TIMEOUT defaults to 30s.

Exit status: 0 success, 1 failure, 2 usage error.
END
}

fail() {
	echo "clav_backup: $1" >&2
	exit "${2:-1}"
}

read_options() {
	local words
	words=$(getopt -n clav_backup -o k:r:a:u:hV -l keep:,reserve:,archive:,upload-command:,help,version -- "$@") || exit 2
	eval set -- "$words"
	while [ "$1" != -- ]; do
		case $1 in
			-k | --keep) keep=$2 ;;
			-r | --reserve) reserve_mib=$2 ;;
			-a | --archive) archive=$2 ;;
			-u | --upload-command) upload_command=$2 ;;
			-h | --help) print_help; exit ;;
			-V | --version) echo "clav_backup @VERSION@"; exit ;;
		esac
		shift 2
	done
	[[ $keep =~ ^[1-9][0-9]{0,8}$ ]] || fail "--keep must be a number, 1 or more" 2
	[[ $reserve_mib =~ ^(0|[1-9][0-9]{0,11})$ ]] || fail "--reserve must be a number of MiB" 2
	[[ $# -eq 2 && -n $2 ]] || fail "specify one directory; see --help" 2
	dir=$(realpath -m -- "$2")
	if ((EUID == 0)); then
		require_root_owns "$(realpath -ms -- "$2")"
		require_root_owns "$dir"
		if [[ -n $upload_command && -n $archive ]]; then
			require_root_owns "$(realpath -ms -- "$archive")"
			require_root_owns "$(realpath -m -- "$archive")"
		fi
	fi
	[ -z "$archive" ] || archive=$(realpath -ms -- "$archive")
}

# Fail if a part of the absolute path $1 belongs to another user.  That user could
# put a symbolic link there, and have any file of the system overwritten or uploaded.
require_root_owns() {
	local path=$1
	while [ -n "$path" ]; do
		if [[ -e $path || -L $path ]] && [ "$(stat -c %u "$path")" != 0 ]; then
			fail "$path belongs to another user; run clav_backup as that user, not as root"
		fi
		path=${path%/*}
	done
}

# Print the value of the field $1 in the status $2.
field() {
	[[ $2 =~ \"$1\"\ :\ ([0-9]+) ]] && echo "${BASH_REMATCH[1]}"
}

# Print the endpoints that answer, the most up-to-date one first: a member that is
# cut off would give a snapshot of its old state.  This also keeps dead servers from
# "snapshot save", which would wait for them forever.
live_endpoints() {
	local endpoints endpoint status index cluster='' live=()
	IFS=', ' read -r -a endpoints <<<"${ETCDCTL_ENDPOINTS:-127.0.0.1:2379}"
	for endpoint in "${endpoints[@]}"; do
		if ! status=$(ETCDCTL_ENDPOINTS=$endpoint ETCDCTL_COMMAND_TIMEOUT=${ETCDCTL_COMMAND_TIMEOUT:-30s} \
			ETCDCTL_WRITE_OUT=fields etcdctl endpoint status 2>&1) || ! index=$(field RaftAppliedIndex "$status"); then
			echo "clav_backup: could not query the server $endpoint: ${status##*$'\n'}" >&2
			continue
		fi
		[ "${cluster:=$(field ClusterID "$status")}" = "$(field ClusterID "$status")" ] ||
			fail "$endpoint and ${live[0]#* } belong to different clusters"
		[ "$(field Leader "$status")" != 0 ] ||
			echo "clav_backup: $endpoint has no leader, so its state may be stale" >&2
		live+=("$index $endpoint")
	done
	printf '%s\n' "${live[@]}" | sort -s -k1,1nr | cut -d ' ' -f 2
}

# Write a snapshot to the file $1.  The server may use the same disk, and stops
# when that is full; so the size of the file is limited.
fetch() {
	local room_kib endpoints endpoint output
	room_kib=$(($(df -k --output=avail "$dir" | tail -n 1) - reserve_mib * 1024))
	((room_kib > 0)) || fail "no space in $dir beyond the reserve of $reserve_mib MiB"
	endpoints=$(live_endpoints) || exit
	while read -r endpoint && [ -n "$endpoint" ]; do
		output=$(ulimit -f "$room_kib" && ETCDCTL_ENDPOINTS=$endpoint etcdctl snapshot save "$1" 2>&1 </dev/null) && return
		echo "clav_backup: could not save a snapshot of $endpoint (with space for $room_kib KiB): ${output##*$'\n'}" >&2
	done <<<"$endpoints"
	fail "no server provided a snapshot"
}

# Verify the snapshot $1, and print its revision.  It need not be encrypted, even
# if the environment names a key: the server may have encrypt_snapshots off.
verify() {
	local summary
	summary=$("$bindir/clav_dump" --summary --allow-unauthenticated "$1") &&
		[[ $summary =~ \"revision\":([0-9]+) ]] &&
		echo "${BASH_REMATCH[1]}"
}

# Remove the oldest snapshots.  The new one, $1 with the revision $2, stays even if
# the clock went back.  Later revisions stay too: a server that has lost its data
# must not replace the good snapshots with empty ones.  A failed upload does not
# preserve a snapshot, because a full disk would then prevent all new ones.
prune() {
	local file older=() i
	for file in "$dir"/*.snap; do
		[[ $file != "$1" && $file =~ $SNAPSHOT_NAME ]] || continue
		if ((10#${BASH_REMATCH[1]} > $2)); then
			echo "clav_backup: keeping $file: its revision is later than the server's" >&2
		else
			older+=("$file")
		fi
	done
	for ((i = 0; i <= ${#older[@]} - keep; i++)); do
		[[ -z $upload_command || -e $uploaded/${older[i]##*/} ]] ||
			echo "clav_backup: ${older[i]} has expired without being uploaded" >&2
		rm -v "${older[i]}"
	done
}

# Add a verified snapshot to the directory, and remove the oldest ones.
save() {
	local revision snapshot
	fetch "$partial"
	sync "$partial"
	revision=$(verify "$partial") || fail "the new snapshot is damaged"
	snapshot=$dir/$(date -u +%Y%m%dT%H%M%SZ)-r$revision.snap
	rm -f "$uploaded/${snapshot##*/}"
	mv -T "$partial" "$snapshot"
	sync "$dir"
	echo "saved '$snapshot'"
	prune "$snapshot" "$revision"
}

# Run the upload command for the file $1, unless it has already succeeded.  The
# command inherits neither the lock nor the variables for the server, so that it
# does not log them by accident.  It runs as this user, so it could still read them.
upload() {
	local record=$uploaded/${1##*/}
	[ ! -e "$record" ] || return 0
	(
		unset "${!ETCDCTL_@}" "${!CLAVIGER_@}"
		exec "$BASH" -e -o pipefail -c "$upload_command" upload-command "$1" </dev/null {lock}<&-
	) || fail "the upload command failed with status $? for $1; the next run will try again"
	: >"$record"
	echo "uploaded '$1'"
}

# Upload the snapshots, newest first, and then the archive, oldest first.  The
# first failure ends the program, so the archive is cleaned only after its upload.
upload_all() {
	local file snapshots=("$dir"/*.snap) i
	mkdir -p "$uploaded"
	for file in "$uploaded"/*; do
		[[ -e $dir/${file##*/} || -n $archive && -e $archive/${file##*/} ]] || rm "$file"
	done
	for ((i = ${#snapshots[@]} - 1; i >= 0; i--)); do
		[[ ! ${snapshots[i]} =~ $SNAPSHOT_NAME ]] || upload "${snapshots[i]}"
	done
	[ -n "$archive" ] || return 0
	[[ -d $archive && -r $archive ]] || fail "could not read the archive $archive"
	for file in "$archive"/*.archive; do
		upload "$file"
	done
}

# Remove the files of the archive that no snapshot in the directory needs.  The
# index tells which snapshot of a timeline is the oldest, because names may not.
clean_archive() {
	local file summary lines=()
	for file in "$dir"/*.snap; do
		summary=$("$bindir/clav_dump" --summary --allow-unauthenticated "$file") || fail "the archive was not cleaned"
		[[ $summary =~ \"applied_index\":([0-9]+).*\"timeline\":\"([0-9a-f]+) ]] || continue
		lines+=("${BASH_REMATCH[2]} ${BASH_REMATCH[1]} $file")
	done
	((${#lines[@]} > 0)) || fail "--archive was specified, but the server is not archiving"
	printf '%s\n' "${lines[@]}" | sort -k1,1 -k2,2n | uniq -w 16 | while read -r _ _ file; do
		"$bindir/clav_archivecleanup" -- "$archive" "$file"
	done
}

read_options "$@"
mkdir -p "$dir"
exec {lock}<"$dir"
flock -n "$lock" || fail "another clav_backup is running in $dir"

# etcdctl writes to a file with the ending .part first.
partial=$dir/.incomplete
rm -f "$partial" "$partial.part"
trap 'rm -f "$partial" "$partial.part"' EXIT
uploaded=$dir/.uploaded

# Earlier files are uploaded even if the server is down.  "save || ..." would turn
# off "set -e" inside the function.
set +e
(set -e; save)
status=$?
set -e
[ -z "$upload_command" ] || upload_all
((status == 0)) || exit 1
[ -z "$archive" ] || clean_archive
