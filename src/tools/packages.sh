# packages.sh: which Debian packages are needed for what, and how to get them.
#
# Sourced by quickstart and run-tests.  Needs only the base system.  What is
# installed already is left alone; apt is asked only if something is missing.

PACKAGES_BUILD="gcc make bison libc6-dev pkg-config libssl-dev libdb5.3-dev
	libargon2-dev libconfig-dev libyaml-dev libnghttp2-dev libprotobuf-c-dev
	protobuf-c-compiler protobuf-compiler libisal-dev libpcre2-dev libjansson-dev
	libhttp-parser-dev libwslay-dev libseccomp-dev libsqlite3-dev
	libpq-dev libedit-dev libjwt-dev libcrypt-dev"
PACKAGES_MODULES="libcurl4-openssl-dev libldap-dev libpam0g-dev libcrack2-dev"
# for contrib/container
PACKAGES_IMAGE="etcd-client curl openssl ca-certificates tzdata"
# for quickstart and the tutorial
PACKAGES_SHOW="etcd-client curl passwd"
# for src/tools/run-tests: no daemon, browser or JDK
PACKAGES_SHORT="etcd-client postgresql-client curl openssl procps xz-utils db5.3-util
	libcmocka-dev libcurl4-openssl-dev libcrack2-dev
	python3 python3-grpcio python3-protobuf python3-cryptography python3-hpack python3-yaml"
# for src/tools/run-tests --all, along with PACKAGES_CLIENTS
PACKAGES_TEST="$PACKAGES_SHORT git perl etcd-server
	nghttp2-client clang-format-19 black pyflakes3 mandoc zsh bash-completion
	$PACKAGES_MODULES
	cracklib-runtime slapd iproute2 nftables
	golang-go ca-certificates patch mount strace bindfs e2fsprogs
	mkdocs mkdocs-material chromium chromium-driver python3-selenium libnss3-tools"
# for libFuzzer: make check-fuzz and make check-long; not in CI
PACKAGES_FUZZ="clang libclang-rt-dev"
# for make check-long: regress/t/monitoring, the benchmark, proxies and identity providers
PACKAGES_LONG="prometheus prometheus-node-exporter python3-matplotlib linux-perf valgrind
	haproxy nginx-light libnginx-mod-stream postgresql qemu-system-x86 e2fsprogs
	maven samba samba-ad-provision samba-dsdb-modules samba-vfs-modules"
# for make deb and regress/packaging/package; not in CI
PACKAGES_DEB="build-essential debhelper lintian mmdebstrap"
# for regress/packaging/container; not in CI
PACKAGES_CONTAINER="mmdebstrap podman runc netavark aardvark-dns catatonit iptables conntrack
	containerd containernetworking-plugins"
# for make dist on x86-64, and src/tools/cross-build; not in CI
PACKAGES_CROSS="gcc-aarch64-linux-gnu qemu-user"
# for regress/packaging/dist; not in CI
PACKAGES_DIST_TEST="qemu-system-arm busybox-static"
# what regress/t/clients tries; prepare_postgresql first, and install_npm
PACKAGES_CLIENTS="etcd-client etcd-server python3-etcd3 python3-etcd3gw curl
	postgresql patroni python3-etcd python3-dnspython python3-psycopg2
	python3-psycopg python3-asyncpg libdbd-pg-perl libpostgresql-jdbc-java
	default-jdk-headless haproxy"

# Where the tarball's libraries and its etcdctl come from
# (doc/internals/design/libraries.md, "The release tarball").
SUITES_LIBRARIES="bookworm bookworm-security bookworm-backports"
SUITES_ETCDCTL="trixie trixie-security"

say() {
	printf '== %s\n' "$*"
}

die() {
	printf '%s: %s\n' "${0##*/}" "$*" >&2
	exit 1
}

# quietly LOG REGEX FORMAT COMMAND ...: runs the command with its output in the file LOG,
# and shows its progress instead.  FORMAT gets the number of lines that match REGEX so far.
# The lines of say() and compiler warnings are shown, and after a failure the end of the log.
quietly() {
	local log=$1 regex=$2 format=$3 n=0 line erase=
	shift 3
	[ ! -t 1 ] || erase='\r\033[K'
	mkdir -p "${log%/*}" && : >"$log" || die "could not write to $log"
	# shellcheck disable=SC2059
	LC_ALL=C "$@" 2>&1 </dev/null | tee "$log" | {
		while IFS= read -r line; do
			if [[ $line == '== '* || $line == *[0-9]': warning: '* ]]; then
				printf "$erase"
				fold -s -w 76 <<<"${line#== }" | sed 's/^/   /'
			elif [[ $line =~ $regex ]]; then
				n=$((n + 1))
				if [ -t 1 ]; then
					printf "$erase   $format" $n
				elif ((n % 200 == 0)); then
					printf "   $format\n" $n
				fi
			fi
		done
		printf "$erase   $format\n" $n
	}
	[ "${PIPESTATUS[0]}" -ne 0 ] || return 0
	tail -n 20 "$log" >&2
	echo "The whole output is in $log." >&2
	return 1
}

# install_quietly LOG COMMAND ...: runs a command that installs packages.
install_quietly() {
	quietly "$1" '^Setting up ' "packages installed: %d (log: $1)" "${@:2}" ||
		die "installing packages failed; see above"
}

# make_quietly LOG ARGUMENT ...: runs make on all CPUs.
make_quietly() {
	local step='^[^[:space:]].* -o ' total
	total=$(make -n "${@:2}" 2>/dev/null | grep -c "$step")
	quietly "$1" "$step" "files built: %d of $total" make -j"$(nproc)" "${@:2}" ||
		die "the build failed; see above"
}

# The value of a variable in /etc/os-release.
os_release() {
	(. /etc/os-release && echo "${!1:-}") 2>/dev/null
}

is_debian() {
	[ "$(os_release ID)" = debian ] && case $(os_release VERSION_ID) in [0-9] | 1[01]) false ;; esac
}

# End the script, before it has changed anything, on a system whose packages we do not know.
require_debian() {
	is_debian ||
		die "this script needs Debian 12 or later, but this system is $(os_release PRETTY_NAME | grep . || uname -s).
Nothing has been changed.  There are two other ways to run Claviger:
  - The tarball needs only glibc 2.34 or later, and no root privileges:
        tar -xf claviger-*-linux-*.tar.gz && less claviger-*/README
    If you were not given one, \"make tarball\" builds it in a Debian 12 container;
    see \"Building a release\" in doc/install.md.
  - Build and run the container image, with podman or docker:
        podman build -t claviger -f contrib/container/Containerfile .
        podman run -d --name claviger claviger
To run all tests, use a container or virtual machine with Debian."
}

# A newer compiler or protoc-c would not match the libraries in the tarball.
require_debian_12() {
	[ "$(os_release ID) $(os_release VERSION_ID)" = 'debian 12' ] ||
		die "releases are built on Debian 12; see \"Building a release\" in doc/install.md"
}

have_package() {
	dpkg-query -W -f '${Status}' "$1" 2>/dev/null | grep -q 'ok installed'
}

# Is $1 a version of Debian's package of libraft 0.22.1?  The 0.15 of bookworm is another
# library under the same name, and loses entries
# (doc/internals/design/libraries.md).
is_our_libraft() {
	[ "${1%%-*}" = 0.22.1 ]
}

have_libraft() {
	have_package libraft-dev && is_our_libraft "$(dpkg-query -W -f '${Version}' libraft-dev)"
}

apt_update_done=
apt_update() {
	[ -n "$apt_update_done" ] && return
	say "Asking apt for its package lists"
	apt-get update -q || die "apt-get update failed; see above"
	apt_update_done=1
}

apt_install() {
	DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends "$@" ||
		die "apt-get could not install: $*"
}

install_packages() {
	local missing= package
	for package in "$@"; do
		[[ "$missing " == *" $package "* ]] || have_package "$package" || missing="$missing $package"
	done
	[ -z "$missing" ] && return
	[ "$(id -u)" -eq 0 ] || die "missing packages:$missing; run as root, or install them"
	apt_update
	say "Installing:$missing"
	# shellcheck disable=SC2086
	say "With dependencies: $(LC_ALL=C apt-get install -s --no-install-recommends $missing | grep -o '.* newly installed')"
	# services of packages we need only as programs (etcd-server) must not start
	local policy=/usr/sbin/policy-rc.d made=
	if [ ! -e $policy ]; then
		printf '#!/bin/sh\nexit 101\n' >$policy && chmod 755 $policy && made=1
	fi
	# shellcheck disable=SC2086
	(apt_install $missing)
	local status=$?
	[ -n "$made" ] && rm -f $policy
	[ $status -eq 0 ] || exit $status
}

# PostgreSQL's programs without the cluster that its package makes and starts.
prepare_postgresql() {
	have_package postgresql && return
	install_packages postgresql-common
	sed -i 's/^#*[[:space:]]*create_main_cluster.*/create_main_cluster = false/' \
		/etc/postgresql-common/createcluster.conf
}

# npm comes with nodejs or as a package of its own, which excludes the former
install_npm() {
	command -v npm >/dev/null && command -v node >/dev/null && return
	install_packages nodejs npm
}

# The apt source of this Debian release, taken from the machine's own files,
# as "URI<tab>keyring" (keyring may be empty).
own_debian_source() {
	local codename=$1 file
	for file in /etc/apt/sources.list.d/*.sources; do
		[ -e "$file" ] || continue
		awk -v want="$codename" '
			function flush() {
				if (uri != "" && suites ~ ("(^|[ \t])" want "([ \t]|$)") && !off) {
					print uri "\t" key; exit
				}
				uri = ""; suites = ""; key = ""; off = 0
			}
			/^[ \t]*$/ { flush(); next }
			/^#/ { next }
			tolower($1) == "uris:" { uri = $2 }
			tolower($1) == "suites:" { $1 = ""; suites = $0 }
			tolower($1) == "signed-by:" { key = $2 }
			tolower($1) == "enabled:" && tolower($2) == "no" { off = 1 }
			END { flush() }' "$file"
	done
	for file in /etc/apt/sources.list /etc/apt/sources.list.d/*.list; do
		[ -e "$file" ] || continue
		awk -v want="$codename" '
			$1 == "deb" {
				i = 2; key = ""
				if ($2 ~ /^\[/) {
					options = ""
					for (i = 2; i <= NF; i++) {
						options = options " " $i
						if ($i ~ /\]$/) { i++; break }
					}
					if (match(options, /signed-by=[^] ]*/))
						key = substr(options, RSTART + 10, RLENGTH - 10)
				}
				if ($(i + 1) == want && $i !~ /security/) { print $i "\t" key; exit }
			}' "$file"
	done
}

# configure_apt DIR ARCH SUITE ...: let apt use these suites of this machine's Debian
# mirror, as if nothing were installed, and keep its state in the absolute path DIR.
# This exports APT_CONFIG and needs no root.  apt still checks signatures and sums.
configure_apt() {
	local dir=$1 arch=$2 codename suite source keyring
	shift 2
	codename=$(os_release VERSION_CODENAME)
	mkdir -p "$dir"/{lists/partial,archives/partial,none} && : >"$dir/status" || return
	for suite; do
		case $suite in
			*-security) source=$(own_debian_source "$codename-security" | head -n 1) ;;
			*) source=$(own_debian_source "$codename" | head -n 1) ;;
		esac
		[ -n "$source" ] || die "this machine has no apt source from which to derive Debian's $suite"
		keyring=${source#*	}
		printf '%s\n' 'Types: deb deb-src' "URIs: ${source%%	*}" "Suites: $suite" 'Components: main' \
			${keyring:+"Signed-By: $keyring"} ''
	done >"$dir/debian.sources"
	cat >"$dir/apt.conf" <<-END
		APT { Architecture "$arch"; Architectures { "$arch"; }; Install-Recommends "false"; Sandbox::User "root"; };
		Dir { State "$dir"; State::status "$dir/status"; Cache "$dir"; };
		Dir::Etc { sourcelist "$dir/debian.sources"; sourceparts "$dir/none"; preferencesparts "$dir/none"; };
	END
	export APT_CONFIG=$dir/apt.conf
}

install_libraft() {
	have_libraft && return
	[ "$(id -u)" -eq 0 ] || die "libraft-dev 0.22.1 is missing; run as root, or install it"
	apt_update
	local codename candidate source uri keyring suite file
	candidate=$(apt-cache policy libraft-dev | awk '/Candidate:/ {print $2}')
	if is_our_libraft "$candidate"; then
		say "Installing libraft-dev $candidate"
		apt_install libraft-dev
		return
	fi
	codename=$(os_release VERSION_CODENAME)
	[ -n "$codename" ] || die "this is not a Debian release: no VERSION_CODENAME in /etc/os-release"
	suite=$codename-backports
	if ! apt-cache policy | grep -q "n=$suite"; then
		source=$(own_debian_source "$codename" | head -n 1)
		[ -n "$source" ] || die "no apt source for $codename found on this machine to derive $suite from"
		uri=${source%%	*}
		keyring=${source#*	}
		file=/etc/apt/sources.list.d/claviger-backports.sources
		say "Adding the suite $suite (for libraft 0.22.1) in $file"
		{
			echo "# written by Claviger's setup: only libraft comes from here"
			echo "Types: deb"
			echo "URIs: $uri"
			echo "Suites: $suite"
			echo "Components: main"
			[ -n "$keyring" ] && echo "Signed-By: $keyring"
		} >$file
		apt_update_done=
		apt_update
	fi
	say "Installing libraft-dev from $suite"
	apt_install libraft-dev/"$suite" libraft0/"$suite"
	have_libraft || die "apt has no libraft-dev of version 0.22.1"
}

# Make a minimal system of this Debian release in $1, from the machine's own apt
# sources and with security updates.  Further arguments are for mmdebstrap.
bootstrap_debian() {
	local target=$1 codename suite uri sources=()
	shift
	command -v mmdebstrap >/dev/null || die "the package mmdebstrap is missing"
	codename=$(os_release VERSION_CODENAME)
	uri=$(own_debian_source "$codename" | awk 'NR == 1 {print $1}')
	sources+=("deb ${uri:-http://deb.debian.org/debian} $codename main")
	suite=$codename-security
	uri=$(own_debian_source "$suite" | awk 'NR == 1 {print $1}')
	sources+=("deb ${uri:-http://deb.debian.org/debian-security} $suite main")
	mmdebstrap --variant=apt "$@" "$codename" "$target" "${sources[@]}"
}
