"""The library of Claviger's tests.  regress/README shows how to use it.

This module offers what most tests need.  Everything else is imported from the
subject that holds it, as in `from claviger.storage import volumes`.  A name
that begins with an underscore is private to its module.
"""

from claviger.auth.certs import make_certificates
from claviger.client.rpc import (
    Client,
    authpb,
    b64,
    error_of,
    op_put,
    pb,
    protos,
    text_of,
    token_of,
)
from claviger.client.watch import Stream
from claviger.faults.clock import Clock, with_clock
from claviger.faults.points import HOLD, Points
from claviger.harness import workarounds
from claviger.harness.environment import (
    BINDIR,
    BUILDDIR,
    LONG,
    SANITIZER,
    SANITIZER_ENV,
    SCALE,
    SEED,
    SLOW,
    TOP,
    scaled,
)
from claviger.harness.programs import (
    etcdctl,
    etcdctl_environment,
    let_everybody_run,
    program,
    run,
    tool,
)
from claviger.harness.scratch import TMP, path, write
from claviger.harness.tap import Tap
from claviger.harness.waiting import let_expire, wait_for, wait_until
from claviger.server.cluster import Cluster
from claviger.server.processes import (
    AUXILIARIES,
    RAFT_WORKER,
    are_gone,
    auxiliary,
    backend_of,
    backends,
    backends_of,
    child_pids,
    children,
    connect,
    descriptors,
    is_stopped,
    live_children,
    only_worker_left,
    ports_of,
    private_kb,
    processes,
    raft_worker,
    sockets_of,
)
from claviger.server.server import (
    BYTE_LIMIT,
    CHEAP_LOGINS,
    NO_DISK_CHECKS,
    NO_PRECHECK,
    ROOT_PASSWORD,
    Server,
    audit_events,
    audit_lines,
    group_lives,
    metric,
    page,
    read_audit,
    reload,
    reload_settings,
    start_error,
    try_reload,
    wait_restart,
    whole_lines,
)
from claviger.server.sockets import (
    connections,
    free_port,
    open_connection,
    sends_keepalives,
)
from claviger.workload.writer import Writer
