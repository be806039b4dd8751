"""The system call filter of a unit of systemd, without systemd.

hardened() gives what SystemCallFilter=@system-service,
SystemCallFilter=~@resources, SystemCallErrorNumber=EPERM,
SystemCallArchitectures=native, MemoryDenyWriteExecute= and
RestrictAddressFamilies=AF_UNIX AF_INET AF_INET6 do to a process, for
preexec_fn.  It allows the calls that the server's unit adds.  The functions
without_*() make the system look as if it lacked those.
"""

import ctypes
import os
import re
import struct

import claviger

HEADER = '/usr/include/x86_64-linux-gnu/asm/unistd_64.h'

# all of x86-64 that `systemd-analyze syscall-filter` of systemd 252 does not
# name for @system-service, and all that it names for @resources
DENIED = '''_sysctl acct adjtimex afs_syscall bpf chroot clock_adjtime clock_settime create_module
    delete_module fanotify_init fanotify_mark finit_module fsconfig fsmount fsopen fspick
    get_kernel_syms getpmsg init_module ioperm iopl ioprio_set kexec_file_load kexec_load
    landlock_add_rule landlock_create_ruleset landlock_restrict_self lookup_dcookie mbind
    memfd_secret migrate_pages mincore modify_ldt mount mount_setattr move_mount move_pages
    nfsservctl open_by_handle_at open_tree perf_event_open pidfd_getfd pivot_root pkey_alloc
    pkey_free pkey_mprotect process_mrelease ptrace putpmsg query_module quotactl quotactl_fd
    reboot sched_setaffinity sched_setattr sched_setparam sched_setscheduler seccomp security
    set_mempolicy set_mempolicy_home_node setdomainname sethostname setpriority setrlimit
    settimeofday swapoff swapon sysfs syslog tuxcall umount2 uselib ustat vhangup vserver'''.split()
UNIT = os.path.join(claviger.TOP, 'src/service/claviger.service.in')

LOAD, EQUAL, ANY_BIT, AND, RETURN = 0x20, 0x15, 0x45, 0x54, 0x06
ALLOW, FAIL = 0x7FFF0000, 0x00050000  # SECCOMP_RET_ALLOW, SECCOMP_RET_ERRNO
EPERM, EINVAL, ENOSYS, EAFNOSUPPORT = 1, 22, 38, 97
ARCH_X86_64 = 0xC000003E
PR_SET_NO_NEW_PRIVS, PR_SET_SECCOMP, SECCOMP_MODE_FILTER = 38, 22, 2
PROT_WRITE, PROT_EXEC = 2, 4


def is_possible():
    return os.uname().machine == 'x86_64' and os.path.exists(HEADER)


def _numbers():
    with open(HEADER) as file:
        return {
            name: int(n)
            for name, n in re.findall(r'#define __NR_(\w+) (\d+)', file.read())
        }


def hardened():
    numbers = _numbers()
    code = [
        (LOAD, 0, 0, 4),
        (EQUAL, 1, 0, ARCH_X86_64),
        (RETURN, 0, 0, FAIL | EPERM),
        (LOAD, 0, 0, 0),
    ]
    with (
        open(UNIT) as unit,
        open(os.path.join(os.path.dirname(UNIT), 'hardening')) as shared,
    ):
        added = ' '.join(
            re.findall(
                r'^SystemCallFilter=(\w.*)', unit.read() + shared.read(), re.M
            )
        ).split()
    for name in DENIED:
        if name in numbers and name not in added:
            code += [(EQUAL, 0, 1, numbers[name]), (RETURN, 0, 0, FAIL | EPERM)]
    # mmap(.., prot) with write and exec; mprotect(.., prot) with exec
    code += [
        (EQUAL, 0, 5, numbers['mmap']),
        (LOAD, 0, 0, 32),
        (AND, 0, 0, PROT_WRITE | PROT_EXEC),
        (EQUAL, 0, 1, PROT_WRITE | PROT_EXEC),
        (RETURN, 0, 0, FAIL | EPERM),
        (RETURN, 0, 0, ALLOW),
        (EQUAL, 0, 4, numbers['mprotect']),
        (LOAD, 0, 0, 32),
        (ANY_BIT, 0, 1, PROT_EXEC),
        (RETURN, 0, 0, FAIL | EPERM),
        (RETURN, 0, 0, ALLOW),
    ]
    # socket(family, ..): AF_UNIX, AF_INET, AF_INET6
    code += [
        (EQUAL, 0, 5, numbers['socket']),
        (LOAD, 0, 0, 16),
        (EQUAL, 3, 0, 1),
        (EQUAL, 2, 0, 2),
        (EQUAL, 1, 0, 10),
        (RETURN, 0, 0, FAIL | EAFNOSUPPORT),
        (RETURN, 0, 0, ALLOW),
    ]
    return _filter(code)


def without_filters():
    """prctl(PR_SET_SECCOMP) and seccomp() fail as with a kernel that lacks
    them."""
    numbers = _numbers()
    return _filter(
        [
            (LOAD, 0, 0, 0),
            (EQUAL, 3, 0, numbers['seccomp']),
            (EQUAL, 0, 3, numbers['prctl']),
            (LOAD, 0, 0, 16),
            (EQUAL, 0, 1, PR_SET_SECCOMP),
            (RETURN, 0, 0, FAIL | EINVAL),
            (RETURN, 0, 0, ALLOW),
        ]
    )


def without_notifications():
    """As in a container whose manager has the only listener."""
    new_listener, ebusy = 8, 16
    return _filter(
        [
            (LOAD, 0, 0, 0),
            (EQUAL, 0, 3, _numbers()['seccomp']),
            (LOAD, 0, 0, 24),
            (ANY_BIT, 0, 1, new_listener),
            (RETURN, 0, 0, FAIL | ebusy),
            (RETURN, 0, 0, ALLOW),
        ]
    )


def without_landlock():
    return _filter(
        [
            (LOAD, 0, 0, 0),
            (EQUAL, 0, 1, _numbers()['landlock_create_ruleset']),
            (RETURN, 0, 0, FAIL | ENOSYS),
            (RETURN, 0, 0, ALLOW),
        ]
    )


def _filter(code):
    """For preexec_fn: the process gets this program as its filter."""
    program = b''.join(struct.pack('=HBBI', *step) for step in code)
    libc = ctypes.CDLL(None, use_errno=True)
    steps = ctypes.create_string_buffer(program, len(program))
    header = ctypes.create_string_buffer(
        struct.pack('@HP', len(code), ctypes.addressof(steps))
    )

    def confine():
        if (
            libc.prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0
            or libc.prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, header, 0, 0)
            != 0
        ):
            raise OSError(ctypes.get_errno(), 'seccomp')
        return steps  # which must live as long as this function

    return confine
