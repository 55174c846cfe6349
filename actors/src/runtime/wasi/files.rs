//! The WASI functions for paths and open files, on the file system of `tmp.rs`.

use std::collections::HashMap;

use wasmtime::Caller;

use super::clock::Clock;
use super::fd::{iovec, total};
use super::tmp::{Entry, Inode, Place, ROOT, Tree};
use super::{Errno, WasiError, to_errno};
use crate::runtime::guest::Guest;
use crate::runtime::import::{Import, import};
use crate::runtime::limiter::MemoryAccount;
use crate::runtime::memory::{GuestMemory, Slice, split};

pub(super) const TABLE: &[Import] = &[
    import!([no_effect, errno] fd_prestat_get(fd: u32, prestat: u32) -> u32 = |c, fd, to| to_errno(preopen(c, fd, to, &[0, 0, 0, 0, 1, 0, 0, 0]))),
    import!([no_effect, errno] fd_prestat_dir_name(fd: u32, path: u32, len: u32) -> u32 = |c, fd, to, len| to_errno(preopen(c, fd, to, &b"/"[..usize::from(len > 0)]))),
    import!([no_effect, errno] fd_pread(fd: u32, iovs: u32, count: u32, offset: u64, read: u32) -> u32 = |c, fd, iovs, n, at, to| on(c, fd, Errno::SPIPE, |it| it.read(iovs, n, Some(at), to))),
    import!([no_effect, errno] fd_pwrite(fd: u32, iovs: u32, count: u32, offset: u64, written: u32) -> u32 = |c, fd, iovs, n, at, to| on(c, fd, Errno::SPIPE, |it| it.write(iovs, n, Some(at), to))),
    import!([no_effect, errno] fd_readdir(fd: u32, buffer: Slice, cookie: u64, used: u32) -> u32 = |c, fd, buffer, cookie, to| on(c, fd, Errno::NOTDIR, |it| it.list(buffer, cookie, to))),
    import!([no_effect, errno] fd_advise(fd: u32, offset: u64, len: u64, advice: u32) -> u32 = |c, fd, _, _, _| on(c, fd, Errno::SPIPE, |_| Ok(()))),
    import!([no_effect, errno] fd_allocate(fd: u32, offset: u64, len: u64) -> u32 = |c, fd, at: u64, len| on(c, fd, Errno::SPIPE, |it| it.allocate(at.saturating_add(len)))),
    import!([no_effect, errno] fd_datasync(fd: u32) -> u32 = |c, fd| on(c, fd, Errno::INVAL, |_| Ok(()))),
    import!([no_effect, errno] fd_sync(fd: u32) -> u32 = |c, fd| on(c, fd, Errno::INVAL, |_| Ok(()))),
    import!([no_effect, errno] fd_filestat_set_times(fd: u32, atim: u64, mtim: u64, flags: u32) -> u32 = |c, fd, _, time, flags| on(c, fd, Errno::NOTCAPABLE, |it| it.set_time(it.handle.inode, time, flags))),
    import!([no_effect, errno] path_open(fd: u32, lookup: u32, path: Slice, how: u32, base: u64, inheriting: u64, flags: u32, opened: u32) -> u32 = |c, fd, _, path, how, rights, _, flags, to| to_errno(open(c, fd, path, Opening { how, rights, flags }, to))),
    import!([no_effect, errno] path_create_directory(fd: u32, path: Slice) -> u32 = |c, fd, path| at(c, fd, path, |it, place| it.files.tree.create(place, None, it.now, it.account).map(drop))),
    import!([no_effect, errno] path_filestat_get(fd: u32, flags: u32, path: Slice, stat: u32) -> u32 = |c, fd, _, path, to| at(c, fd, path, |it, place| it.put_stat(place.existing()?, to))),
    import!([no_effect, errno] path_filestat_set_times(fd: u32, lookup: u32, path: Slice, atim: u64, mtim: u64, flags: u32) -> u32 = |c, fd, _, path, _, time, flags| at(c, fd, path, |it, place| it.set_time(place.existing()?, time, flags))),
    import!([no_effect, errno] path_remove_directory(fd: u32, path: Slice) -> u32 = |c, fd, path| at(c, fd, path, |it, place| Ok(it.files.tree.remove(place, true, it.account)?))),
    import!([no_effect, errno] path_unlink_file(fd: u32, path: Slice) -> u32 = |c, fd, path| at(c, fd, path, |it, place| Ok(it.files.tree.remove(place, false, it.account)?))),
    import!([no_effect, errno] path_rename(fd: u32, path: Slice, new_fd: u32, new_path: Slice) -> u32 = |c, fd, path, new_fd, new_path| at(c, fd, path, |it, place| it.rename(place, new_fd, new_path))),
    import!([no_effect, errno] path_readlink(fd: u32, path: Slice, buffer: Slice, used: u32) -> u32 = |c, fd, path, _, _| at(c, fd, path, |_, place| Ok(place.existing().and(Err(Errno::INVAL))?))),
    import!([no_effect, errno] path_link(fd: u32, flags: u32, path: Slice, new_fd: u32, new_path: Slice) -> u32 = |c, fd, _, _, _, _| on(c, fd, Errno::NOTDIR, |_| Err(Errno::NOTSUP.into()))),
    import!([no_effect, errno] path_symlink(target: Slice, fd: u32, path: Slice) -> u32 = |c, _, fd, _| on(c, fd, Errno::NOTDIR, |_| Err(Errno::NOTSUP.into()))),
];

/// The descriptor of the root. Libraries find it by probing 3, 4, … until they get `badf`.
const ROOT_DESCRIPTOR: u32 = 3;
const OPEN_MAX: usize = 1000;
/// The longest path that is copied from the guest. The tree has a lower limit.
const COPIED_PATH_MAX_BYTES: u32 = 8192;

const RIGHT_TO_READ: u64 = 1 << 1;
const RIGHT_TO_WRITE: u64 = 1 << 6;
const ALL_RIGHTS: u64 = (1 << 30) - 1;
const APPEND: u32 = 1;

type Done = Result<(), WasiError>;

#[derive(Clone, Copy)]
struct Handle {
    inode: Inode,
    position: u64,
    rights: u64,
    flags: u32,
}

/// The files of an instance, and its descriptors for them.
#[derive(Default)]
pub(crate) struct Files {
    tree: Tree,
    handles: HashMap<u32, Handle>,
}

impl Files {
    /// Notes that the guest turns to its first request.
    pub(crate) fn end_start(&mut self) {
        self.tree.end_start();
    }

    /// Whether a file is open, or a request has left a change.
    pub(crate) fn are_left(&self) -> bool {
        !self.tree.is_as_at_start() || !self.handles.is_empty()
    }
}

/// A call on an open file or directory.
pub(super) struct Open<'a> {
    memory: GuestMemory<'a>,
    files: &'a mut Files,
    account: &'a mut MemoryAccount,
    descriptor: u32,
    handle: Handle,
    now: u64,
}

fn handle(files: Option<&Files>, descriptor: u32) -> Option<Handle> {
    if descriptor != ROOT_DESCRIPTOR {
        return files?.handles.get(&descriptor).copied();
    }
    Some(Handle {
        inode: ROOT,
        position: 0,
        rights: ALL_RIGHTS,
        flags: 0,
    })
}

/// Runs `call` if the descriptor is a file or a directory.
pub(super) fn with_file(
    caller: &mut Caller<'_, Guest>,
    descriptor: u32,
    call: impl FnOnce(&mut Open<'_>) -> Done,
) -> Option<Done> {
    let handle = handle(caller.data().files.as_deref(), descriptor)?;
    let (memory, guest) = split(caller);
    // The runs that check a snapshot must all see the same.
    let now = if guest.becomes_snapshot {
        0
    } else {
        Clock::Realtime.now(guest)
    };
    Some(call(&mut Open {
        memory,
        files: guest.files.get_or_insert_default(),
        account: &mut guest.account,
        descriptor,
        handle,
        now,
    }))
}

/// Like [`with_file`]. A standard stream gets `for_stream`, which a pipe would get.
fn on_file(
    caller: &mut Caller<'_, Guest>,
    descriptor: u32,
    for_stream: Errno,
    call: impl FnOnce(&mut Open<'_>) -> Done,
) -> Done {
    with_file(caller, descriptor, call)
        .unwrap_or_else(|| Ok(caller.data().stdio.get(descriptor).and(Err(for_stream))?))
}

fn on(
    caller: &mut Caller<'_, Guest>,
    descriptor: u32,
    for_stream: Errno,
    call: impl FnOnce(&mut Open<'_>) -> Done,
) -> wasmtime::Result<u32> {
    to_errno(on_file(caller, descriptor, for_stream, call))
}

/// Runs `call` with the place of a path in a directory.
fn at(
    caller: &mut Caller<'_, Guest>,
    descriptor: u32,
    path: Slice,
    call: impl FnOnce(&mut Open<'_>, &Place<'_>) -> Done,
) -> wasmtime::Result<u32> {
    on(caller, descriptor, Errno::NOTDIR, |open| {
        let path = open.path(path)?;
        let place = open.files.tree.resolve(open.handle.inode, &path)?;
        call(open, &place)
    })
}

fn preopen(caller: &mut Caller<'_, Guest>, fd: u32, out_ptr: u32, bytes: &[u8]) -> Done {
    if fd != ROOT_DESCRIPTOR {
        return Err(Errno::BADF.into());
    }
    Ok(split(caller).0.write(out_ptr, bytes)?)
}

/// The arguments of `path_open`.
#[derive(Clone, Copy)]
struct Opening {
    how: u32,
    rights: u64,
    flags: u32,
}

fn open(
    caller: &mut Caller<'_, Guest>,
    directory: u32,
    path: Slice,
    opening: Opening,
    out_ptr: u32,
) -> Done {
    let descriptor = caller.data_mut().operations.take_number();
    on_file(caller, directory, Errno::NOTDIR, |open| {
        let descriptor = descriptor.filter(|_| open.files.handles.len() < OPEN_MAX);
        let descriptor = descriptor.ok_or(Errno::MFILE)?;
        open.memory.check(out_ptr, 4)?;
        let handle = Handle {
            inode: open.find_or_create(path, opening)?,
            position: 0,
            rights: opening.rights,
            flags: opening.flags,
        };
        open.files.tree.open(handle.inode)?;
        open.files.handles.insert(descriptor, handle);
        Ok(open.memory.put_u32(out_ptr, descriptor)?)
    })
}

fn file_type(entry: &Entry) -> u8 {
    const DIRECTORY: u8 = 3;
    const REGULAR_FILE: u8 = 4;
    if entry.is_directory() {
        DIRECTORY
    } else {
        REGULAR_FILE
    }
}

impl Open<'_> {
    fn path(&self, path: Slice) -> Result<Vec<u8>, WasiError> {
        let len = path.len.min(COPIED_PATH_MAX_BYTES);
        Ok(self.memory.read(path.ptr, len)?.to_vec())
    }

    fn find_or_create(&mut self, path: Slice, opening: Opening) -> Result<Inode, WasiError> {
        const CREATE: u32 = 1;
        const DIRECTORY: u32 = 2;
        const EXCLUSIVE: u32 = 4;
        const TRUNCATE: u32 = 8;
        let has = |flag| opening.how & flag != 0;
        let path = self.path(path)?;
        let tree = &mut self.files.tree;
        let place = tree.resolve(self.handle.inode, &path)?;
        if has(CREATE) && (place.found.is_none() || has(EXCLUSIVE)) {
            if place.wants_directory {
                return Err(Errno::ISDIR.into());
            }
            return tree.create(&place, Some(Vec::new()), self.now, self.account);
        }
        let inode = place.existing()?;
        let is_directory = tree.entry(inode)?.is_directory();
        if is_directory && (has(CREATE) || opening.rights & RIGHT_TO_WRITE != 0 && !has(DIRECTORY))
        {
            return Err(Errno::ISDIR.into());
        } else if !is_directory && has(DIRECTORY) {
            return Err(Errno::NOTDIR.into());
        } else if has(TRUNCATE) {
            tree.resize(inode, 0, self.now, self.account)?;
        }
        Ok(inode)
    }

    fn size(&mut self) -> Result<u64, Errno> {
        Ok(self.files.tree.entry(self.handle.inode)?.size() as u64)
    }

    fn update(&mut self, change: impl FnOnce(&mut Handle)) {
        if let Some(handle) = self.files.handles.get_mut(&self.descriptor) {
            change(handle);
        }
    }

    /// Without an `offset`, it reads at the position and moves that.
    pub(super) fn read(
        &mut self,
        iovs: u32,
        count: u32,
        offset: Option<u64>,
        out_ptr: u32,
    ) -> Done {
        total(&self.memory, iovs, count)?;
        let entry = self.files.tree.entry(self.handle.inode)?;
        let content = entry.content.as_deref().ok_or(Errno::ISDIR)?;
        if self.handle.rights & RIGHT_TO_READ == 0 {
            return Err(Errno::BADF.into());
        }
        let start = offset.unwrap_or(self.handle.position);
        let rest = usize::try_from(start).ok().and_then(|it| content.get(it..));
        let rest = rest.unwrap_or_default();
        let mut transferred = 0;
        for i in 0..count {
            let (ptr, len) = iovec(&self.memory, iovs, i)?;
            let chunk = &rest[transferred..rest.len().min(transferred + len as usize)];
            self.memory.write(ptr, chunk)?;
            transferred += chunk.len();
        }
        if offset.is_none() {
            self.update(|handle| handle.position = start + transferred as u64);
        }
        // It fits, because the memory limit bounds a file.
        Ok(self.memory.put_u32(out_ptr, transferred as u32)?)
    }

    /// Without an `offset`, it writes at the position and moves that. It writes all or nothing.
    pub(super) fn write(
        &mut self,
        iovs: u32,
        count: u32,
        offset: Option<u64>,
        out_ptr: u32,
    ) -> Done {
        let len = total(&self.memory, iovs, count)?;
        self.memory.check(out_ptr, 4)?;
        if self.handle.rights & RIGHT_TO_WRITE == 0 {
            return Err(Errno::BADF.into());
        }
        if len > 0 {
            let size = self.size()?;
            let start = match offset {
                Some(offset) => offset,
                None if self.handle.flags & APPEND != 0 => size,
                None => self.handle.position,
            };
            let end = start.saturating_add(len as u64);
            let tree = &mut self.files.tree;
            let content = tree.resize(self.handle.inode, size.max(end), self.now, self.account)?;
            let mut position = start as usize;
            for i in 0..count {
                let (ptr, len) = iovec(&self.memory, iovs, i)?;
                let chunk = self.memory.read(ptr, len)?;
                content[position..][..chunk.len()].copy_from_slice(chunk);
                position += chunk.len();
            }
            if offset.is_none() {
                self.update(|handle| handle.position = end);
            }
        }
        Ok(self.memory.put_u32(out_ptr, len as u32)?)
    }

    pub(super) fn seek(&mut self, offset: u64, whence: u32, out_ptr: u32) -> Done {
        let base = match whence {
            0 => 0,
            1 => self.handle.position,
            2 => self.size()?,
            _ => return Err(Errno::INVAL.into()),
        };
        let position = base.checked_add_signed(offset.cast_signed());
        let position = position.filter(|it| it.cast_signed() >= 0);
        let position = position.ok_or(Errno::INVAL)?;
        self.update(|handle| handle.position = position);
        Ok(self.memory.put_u64(out_ptr, position)?)
    }

    pub(super) fn truncate(&mut self, size: u64) -> Done {
        if self.handle.rights & RIGHT_TO_WRITE == 0 || size.cast_signed() < 0 {
            return Err(Errno::INVAL.into());
        }
        let tree = &mut self.files.tree;
        tree.resize(self.handle.inode, size, self.now, self.account)
            .map(drop)
    }

    fn allocate(&mut self, end: u64) -> Done {
        let size = self.size()?;
        self.truncate(size.max(end))
    }

    pub(super) fn close(&mut self) -> Done {
        let removed = self.files.handles.remove(&self.descriptor);
        let handle = removed.ok_or(Errno::NOTSUP)?;
        Ok(self.files.tree.close(handle.inode, self.account)?)
    }

    pub(super) fn set_flags(&mut self, flags: u32) -> Done {
        self.update(|handle| handle.flags = flags);
        Ok(())
    }

    /// Writes an `fdstat`.
    pub(super) fn put_state(&mut self, out_ptr: u32) -> Done {
        let mut stat = [0; 24];
        stat[0] = file_type(self.files.tree.entry(self.handle.inode)?);
        stat[2] = self.handle.flags.to_le_bytes()[0];
        stat[8..16].copy_from_slice(&self.handle.rights.to_le_bytes());
        stat[16..].copy_from_slice(&ALL_RIGHTS.to_le_bytes());
        Ok(self.memory.write(out_ptr, &stat)?)
    }

    pub(super) fn put_own_stat(&mut self, out_ptr: u32) -> Done {
        self.put_stat(self.handle.inode, out_ptr)
    }

    /// Writes a `filestat`: device, number, type, links, size and three times.
    fn put_stat(&mut self, inode: Inode, out_ptr: u32) -> Done {
        let entry = self.files.tree.entry(inode)?;
        let kind = file_type(entry).into();
        let time = entry.modified;
        let fields = [1, inode, kind, 1, entry.size() as u64, time, time, time];
        let stat = fields.map(u64::to_le_bytes);
        Ok(self.memory.write(out_ptr, stat.as_flattened())?)
    }

    /// Only the time of modification is kept.
    fn set_time(&mut self, inode: Inode, time: u64, flags: u32) -> Done {
        const GIVEN: u32 = 4;
        const NOW: u32 = 8;
        let entry = self.files.tree.change(inode)?;
        if flags & NOW != 0 {
            entry.modified = self.now;
        } else if flags & GIVEN != 0 {
            entry.modified = time;
        }
        Ok(())
    }

    fn rename(&mut self, from: &Place<'_>, directory: u32, path: Slice) -> Done {
        let directory = handle(Some(self.files), directory).ok_or(Errno::BADF)?;
        let path = self.path(path)?;
        let to = self.files.tree.resolve(directory.inode, &path)?;
        Ok(self.files.tree.rename(from, &to, self.account)?)
    }

    /// Fills the buffer with a `dirent` and a name for each entry. The last may be cut off.
    fn list(&mut self, buffer: Slice, cookie: u64, out_ptr: u32) -> Done {
        if !self.files.tree.entry(self.handle.inode)?.is_directory() {
            return Err(Errno::NOTDIR.into());
        }
        let mut rest = self.memory.slice_mut(buffer.ptr, buffer.len)?;
        for (inode, entry) in self.files.tree.listing(self.handle.inode, cookie) {
            let length_and_type = entry.name.len() as u64 | u64::from(file_type(entry)) << 32;
            let head = [inode + 1, inode, length_and_type].map(u64::to_le_bytes);
            let dirent = [head.as_flattened(), &entry.name].concat();
            let (filled, after) = rest.split_at_mut(dirent.len().min(rest.len()));
            filled.copy_from_slice(&dirent[..filled.len()]);
            rest = after;
            if rest.is_empty() {
                break;
            }
        }
        let used = buffer.len - rest.len() as u32;
        Ok(self.memory.put_u32(out_ptr, used)?)
    }
}
