"""The disk that a power cut leaves, made from a journal of what was done to it.

regress/lib/fault/diskjournal.c writes the journal (and says what its order
means), the test adds marks of what was acknowledged.  Disk replays it up to the
cut and knows then what had been synced; survive() makes a directory of that and
of any part of the rest, as a disk with a cache and a kernel that writes when it
likes may leave it:

  data       of what was written after the last sync of its file each sector of
             512 bytes is there or not, whatever became of the others
  names      on a journalling file system such as ext4 or xfs, files are created,
             renamed and removed in order, and any sync covers all names.
             Otherwise only the sync of a directory covers its names, and a change
             may survive although an earlier change of other names is lost.
"""

import collections
import json
import os
import pathlib
import re
import struct

import claviger

HEADER = struct.Struct('<IIQqQ')
(
    CREATE,
    WRITE,
    ZEROS,
    TRUNCATE,
    SYNC_BEGIN,
    SYNC_END,
    RENAME,
    UNLINK,
    MKDIR,
    MARK,
) = range(1, 11)
SECTOR = 512
# in place of a probability: of all that was not synced, only the latest change
# of a name survives
LATEST_NAME = 'latest name'
TABLE_FILE = re.compile(r'manifest|\w+\.[0-9a-f]{16}\.(run|db|tmp)')

# entries: {name: a File, a Directory, or None for a removal}, which change
# atomically
NameChange = collections.namedtuple('NameChange', 'number directory entries')


def environment(journal, root):
    """The variables that make a program record its changes below root."""
    return {
        'LD_PRELOAD': os.path.join(
            claviger.BUILDDIR, 'fault', 'diskjournal.so'
        ),
        'DISKJOURNAL_FILE': journal,
        'DISKJOURNAL_DIR': root,
    }


class Marker:
    """Adds to the journal what a client was told."""

    def __init__(self, path):
        self.fd = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)

    def __call__(self, **what):
        text = json.dumps(what).encode()
        os.write(self.fd, HEADER.pack(MARK, 0, 0, 0, len(text)) + text)


def records(path):
    """(kind, paths, inode, offset, length, data) of each whole record."""
    with open(path, 'rb') as file:
        while True:
            head = file.read(HEADER.size)
            if len(head) < HEADER.size:
                return
            kind, path_bytes, inode, offset, length = HEADER.unpack(head)
            names = file.read(path_bytes)
            data = file.read(length) if kind in (WRITE, MARK) else b''
            if len(names) < path_bytes or (
                kind in (WRITE, MARK) and len(data) < length
            ):
                return
            yield kind, [
                name.decode() for name in names.split(b'\0')[:-1]
            ], inode, offset, length, data


def encode(kind, paths, inode, offset, length, data):
    """The reverse of records()."""
    names = b''.join(name.encode() + b'\0' for name in paths)
    return HEADER.pack(kind, len(names), inode, offset, length) + names + data


def complete(path, root):
    """Call this after kill -9, which can come between a change and its record,
    or cut the record short.

    The next server finds that change and does not repeat it, so it would be
    missing from all later disks.  The server must have created its directories
    before the kill.
    """
    disk, whole_bytes = Disk(root), 0
    for record in records(path):
        disk.replay(record)
        whole_bytes += len(encode(*record))
    os.truncate(path, whole_bytes)
    inodes = {
        str(name): name.stat().st_ino
        for name in pathlib.Path(root).rglob('*')
        if name.is_file()
    }
    with open(path, 'ab') as journal:
        for find in missed_names, missed_contents:
            for record in find(disk, inodes):
                journal.write(encode(*record))
                disk.replay(record)


def missed_names(disk, inodes):
    """The records that give the disk the real names.  The caller replays each
    before it takes the next."""
    for name, inode in inodes.items():
        files, file = dict(disk.top.files(disk.root)), disk.inodes.get(inode)
        if file and files.get(name) is file:
            continue
        print('# the journal had missed the name', name)
        # a new file may have the inode of one whose removal was missed as well
        known = [
            old
            for old in files
            if files[old] is file
            and file.survivors(None, 1) == pathlib.Path(name).read_bytes()
        ]
        yield (
            (RENAME, [known[0], name], 0, 0, 0, b'')
            if known
            else (
                CREATE,
                [name],
                inode,
                0,
                0,
                b'',
            )
        )
    for name in dict(disk.top.files(disk.root)):
        if name not in inodes:
            print('# the journal had missed the removal of', name)
            yield UNLINK, [name], 0, 0, 0, b''


def missed_contents(disk, inodes):
    """The records that give the disk's files their real sizes and bytes."""
    for name, inode in inodes.items():
        file, real = disk.inodes[inode], pathlib.Path(name).read_bytes()
        file.sync(disk.number + 1)
        if file.synced == real:
            continue
        print('# the journal had missed a change of', name)
        if len(file.synced) != len(real):
            yield TRUNCATE, [], inode, len(real), 0, b''
        known = file.synced[: len(real)].ljust(len(real), b'\0')
        for at in range(0, len(real), SECTOR):
            sector = real[at : at + SECTOR]
            if known[at : at + SECTOR] != sector:
                yield WRITE, [], inode, at, len(sector), sector


def missing_syncs(path, root):
    """Check the order of the syncs at every checkpoint in a journal, and
    describe each violation.

    All files of the tables, and their names, must be durable before the
    manifest is replaced.  The new manifest must be durable before a file of the
    tables is removed or truncated.
    """
    disk = Disk(root)
    for record in records(path):
        kind, paths, inode = record[:3]
        if kind == TRUNCATE:
            paths = [
                name
                for name, file in disk.top.files(root)
                if file is disk.inodes[inode]
            ]
        if (
            kind in (RENAME, UNLINK, TRUNCATE)
            and paths
            and TABLE_FILE.fullmatch(os.path.basename(paths[-1]))
        ):
            directory, base = disk.locate(paths[-1])
            unsynced = {
                name
                for change in disk.pending
                if change.directory is directory
                for name in change.entries
                if change.entries[name]
            }
            if kind != RENAME and 'manifest' in unsynced:
                yield '%s is removed or truncated before the manifest is durable' % without_id(
                    base
                )
            elif kind == RENAME and base == 'manifest':
                for name in filter(TABLE_FILE.fullmatch, directory.current):
                    pending = directory.current[name].pending
                    # each start cuts off what the manifest does not cover, and
                    # needs no sync for that
                    if pending and not (
                        name.endswith('.run') and pending[-1][1] == TRUNCATE
                    ):
                        yield 'the manifest is replaced before the contents of %s are durable' % without_id(
                            name
                        )
                    if name in unsynced and not name.endswith('.tmp'):
                        yield 'the manifest is replaced before the name of %s is durable' % without_id(
                            name
                        )
        disk.replay(record)


def without_id(name):
    """The name of a file, with "ID" in place of its number."""
    return re.sub(r'[0-9a-f]{16}', 'ID', name)


class File:
    def __init__(self):
        self.synced = bytearray()
        self.pending = []  # (number, kind, offset, data) since then

    def sync(self, until):
        """What was done before record `until` is there for good."""
        while self.pending and self.pending[0][0] < until:
            _, kind, offset, data = self.pending.pop(0)
            apply(self.synced, kind, offset, data)

    def survivors(self, rng, chance):
        """The contents after a power cut."""
        if chance in (0, LATEST_NAME) or not self.pending:
            return self.synced
        content = bytearray(self.synced)
        for _, kind, offset, data in self.pending:
            if chance == 1:
                apply(content, kind, offset, data)
                continue
            if kind == TRUNCATE:
                # what came after it went to a file that had been cut
                if rng.random() >= chance:
                    break
                apply(content, kind, offset, data)
                continue
            for begin in range(
                offset - offset % SECTOR, offset + len(data), SECTOR
            ):
                first, last = max(begin, offset), min(
                    begin + SECTOR, offset + len(data)
                )
                if rng.random() < chance:
                    apply(
                        content,
                        WRITE,
                        first,
                        data[first - offset : last - offset],
                    )
        return content


def apply(content, kind, offset, data):
    if kind == TRUNCATE:
        del content[offset:]
        content.extend(bytes(offset - len(content)))
        return
    if len(content) < offset:
        content.extend(bytes(offset - len(content)))
    content[offset : offset + len(data)] = data


class Directory:
    def __init__(self):
        self.current = {}  # name: a File or a Directory
        self.synced = {}

    def files(self, path):
        """(path, File) of all files that a running program sees below this
        directory."""
        for name, node in self.current.items():
            if isinstance(node, File):
                yield os.path.join(path, name), node
            else:
                yield from node.files(os.path.join(path, name))


def updated(entries, changes):
    """The entries of a directory after these changes."""
    return {name: node for name, node in {**entries, **changes}.items() if node}


class Disk:
    def __init__(self, root, is_journalled=False):
        self.root = root
        self.is_journalled = is_journalled
        self.top = Directory()
        # The latest owner of each inode.  An earlier one lives on until its
        # removal is durable.
        self.inodes = {}
        self.pending = []  # the NameChanges that are not durable
        self.syncs = {}  # of those under way: the record that began it
        self.marks = []
        self.number = 0

    def replay(self, record):
        kind, paths, inode, offset, length, data = record
        self.number += 1
        if kind == MARK:
            self.marks.append(json.loads(data))
        elif kind in (WRITE, ZEROS, TRUNCATE):
            self.inodes[inode].pending.append(
                (
                    self.number,
                    kind,
                    offset,
                    bytes(length) if kind == ZEROS else data,
                )
            )
        elif kind == SYNC_BEGIN:
            self.syncs[inode, offset] = self.number
        elif kind == SYNC_END:
            self.sync(self.inodes[inode], self.syncs.pop((inode, offset)))
        elif paths == [self.root]:
            self.inodes[inode] = self.top
        else:
            self.name(kind, paths, inode)

    def locate(self, path):
        """The Directory that contains a path, and the name in it."""
        *parents, base = os.path.relpath(path, self.root).split('/')
        directory = self.top
        for name in parents:
            directory = directory.current[name]
        return directory, base

    def name(self, kind, paths, inode):
        """Replay a record that changes a directory."""
        directory, base = self.locate(paths[0])
        changes = {directory: {base: None}}
        if kind in (CREATE, MKDIR):
            changes[directory][base] = self.inodes[inode] = (
                File() if kind == CREATE else Directory()
            )
        elif kind == RENAME:
            # two directories are synced separately, so the file may end up in
            # both or in none
            new_directory, new_base = self.locate(paths[1])
            changes.setdefault(new_directory, {})[new_base] = directory.current[
                base
            ]
        for directory, entries in changes.items():
            directory.current = updated(directory.current, entries)
            self.pending.append(NameChange(self.number, directory, entries))

    def sync(self, node, until):
        """Replay the sync of a File or Directory that began with record
        `until`."""
        if isinstance(node, File):
            node.sync(until)
        for change in list(self.pending):
            if change.number < until and (
                self.is_journalled or change.directory is node
            ):
                change.directory.synced = updated(
                    change.directory.synced, change.entries
                )
                self.pending.remove(change)

    def survive(self, to, rng, chance):
        """Write to the directory `to` what is left; chance: of each thing that
        had not been synced, 0 to 1, or LATEST_NAME."""
        self.write(self.top, to, self.surviving_names(rng, chance), rng, chance)

    def surviving_names(self, rng, chance):
        """Choose the pending NameChanges that reach the disk."""
        if self.is_journalled and chance not in (0, 1, LATEST_NAME):
            last = rng.choice([0] + [change.number for change in self.pending])
            return [change for change in self.pending if change.number <= last]
        chosen, later_names = [], set()
        for change in reversed(self.pending):
            names = {(change.directory, name) for name in change.entries}
            is_chosen = (
                not chosen if chance == LATEST_NAME else rng.random() < chance
            )
            # the changes of one name always keep their order
            if (
                is_chosen
                or names & later_names
                or self.is_journalled
                and chosen
            ):
                chosen.insert(0, change)
                later_names |= names
        return chosen

    def write(self, directory, to, changes, rng, chance):
        """The work of survive() for one directory."""
        os.mkdir(to, 0o700)
        entries = directory.synced
        for change in changes:
            if change.directory is directory:
                entries = updated(entries, change.entries)
        for base, node in entries.items():
            if isinstance(node, Directory):
                self.write(node, os.path.join(to, base), changes, rng, chance)
                continue
            fd = os.open(
                os.path.join(to, base), os.O_WRONLY | os.O_CREAT, 0o600
            )
            with open(fd, 'wb') as file:
                file.write(node.survivors(rng, chance))
