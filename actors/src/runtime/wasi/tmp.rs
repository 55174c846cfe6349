//! A guest's file system: a root that cannot be changed, with `/tmp` in memory. It has no links and no permissions.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use super::{Errno, WasiError};
use crate::runtime::limiter::MemoryAccount;

/// The number of a file or directory. Numbers are not reused.
pub(super) type Inode = u64;

pub(super) const ROOT: Inode = 1;
const TMP: Inode = 2;
const NAME_MAX_BYTES: usize = 255;
const PATH_MAX_BYTES: usize = 4096;
/// The memory of an entry besides its content, with its name and indexes.
const ENTRY_BYTES: usize = 512;

pub(super) struct Entry {
    /// `None` for a directory.
    pub(super) content: Option<Vec<u8>>,
    pub(super) name: Arc<[u8]>,
    /// `None` once it is removed. It then lasts while it is open.
    parent: Option<Inode>,
    opened: usize,
    /// In nanoseconds since 1970.
    pub(super) modified: u64,
}

impl Entry {
    pub(super) fn is_directory(&self) -> bool {
        self.content.is_none()
    }

    pub(super) fn size(&self) -> usize {
        self.content.as_ref().map_or(0, Vec::len)
    }
}

/// Where a path leads.
pub(super) struct Place<'a> {
    directory: Inode,
    name: &'a [u8],
    /// Whether the path ends with a slash.
    pub(super) wants_directory: bool,
    pub(super) found: Option<Inode>,
}

impl Place<'_> {
    pub(super) fn existing(&self) -> Result<Inode, Errno> {
        self.found.ok_or(Errno::NOENT)
    }

    fn check_changeable(&self) -> Result<(), Errno> {
        if matches!(self.name, b"." | b"..") {
            Err(Errno::INVAL)
        } else if self.directory == ROOT {
            Err(Errno::ROFS)
        } else {
            Ok(())
        }
    }
}

pub(super) struct Tree {
    entries: HashMap<Inode, Entry>,
    names: BTreeMap<(Inode, Arc<[u8]>), Inode>,
    /// Directories with their entries. A listing continues by this order, also if entries are removed meanwhile.
    children: BTreeSet<(Inode, Inode)>,
    last: Inode,
    /// The last entry from before the first request, once there is one.
    last_of_start: Option<Inode>,
    has_changed_start: bool,
}

impl Default for Tree {
    fn default() -> Self {
        let directory = |inode| {
            let entry = Entry {
                content: None,
                name: Arc::default(),
                parent: Some(ROOT),
                opened: 0,
                modified: 0,
            };
            (inode, entry)
        };
        let mut tree = Self {
            entries: [ROOT, TMP].map(directory).into(),
            names: BTreeMap::new(),
            children: BTreeSet::new(),
            last: TMP,
            last_of_start: None,
            has_changed_start: false,
        };
        tree.link(TMP, ROOT, b"tmp");
        tree
    }
}

impl Tree {
    /// Notes that the entries so far belong to the program's start, and to no caller.
    pub(super) fn end_start(&mut self) {
        self.last_of_start = Some(self.last);
    }

    /// Whether it has exactly what the program's start has left.
    pub(super) fn is_as_at_start(&self) -> bool {
        let last = self.last_of_start.unwrap_or(TMP);
        !self.has_changed_start && self.entries.keys().all(|inode| *inode <= last)
    }

    /// An entry that is about to change.
    pub(super) fn change(&mut self, inode: Inode) -> Result<&mut Entry, Errno> {
        self.has_changed_start |= Some(inode) <= self.last_of_start;
        self.entry(inode)
    }

    pub(super) fn entry(&mut self, inode: Inode) -> Result<&mut Entry, Errno> {
        self.entries.get_mut(&inode).ok_or(Errno::NOENT)
    }

    /// The entries of a directory whose numbers are at least `first`.
    pub(super) fn listing(
        &self,
        directory: Inode,
        first: Inode,
    ) -> impl Iterator<Item = (Inode, &Entry)> {
        let children = self.children.range((directory, first)..(directory + 1, 0));
        children.filter_map(|(_, inode)| Some((*inode, self.entries.get(inode)?)))
    }

    pub(super) fn resolve<'a>(&mut self, start: Inode, path: &'a [u8]) -> Result<Place<'a>, Errno> {
        if path.len() > PATH_MAX_BYTES {
            return Err(Errno::NAMETOOLONG);
        }
        let mut place = Place {
            directory: start,
            name: b".",
            wants_directory: path.ends_with(b"/"),
            found: Some(start).filter(|_| !path.is_empty()),
        };
        for name in path.split(|byte| *byte == b'/').filter(|it| !it.is_empty()) {
            place.directory = place.existing()?;
            place.name = name;
            let directory = self.entry(place.directory)?;
            if !directory.is_directory() {
                return Err(Errno::NOTDIR);
            }
            let parent = directory.parent.ok_or(Errno::NOENT)?;
            place.found = match name {
                b"." => Some(place.directory),
                b".." => Some(parent),
                _ if name.len() > NAME_MAX_BYTES => return Err(Errno::NAMETOOLONG),
                _ => self.names.get(&(place.directory, name.into())).copied(),
            };
        }
        match place.found {
            Some(inode) if place.wants_directory && !self.entry(inode)?.is_directory() => {
                Err(Errno::NOTDIR)
            }
            _ => Ok(place),
        }
    }

    /// Creates a file, or without `content` a directory.
    pub(super) fn create(
        &mut self,
        place: &Place<'_>,
        content: Option<Vec<u8>>,
        now: u64,
        account: &mut MemoryAccount,
    ) -> Result<Inode, WasiError> {
        if place.found.is_some() {
            return Err(Errno::EXIST.into());
        }
        place.check_changeable()?;
        charge(account, ENTRY_BYTES)?;
        self.last += 1;
        let entry = Entry {
            content,
            name: Arc::default(),
            parent: None,
            opened: 0,
            modified: now,
        };
        self.entries.insert(self.last, entry);
        self.link(self.last, place.directory, place.name);
        Ok(self.last)
    }

    /// Sets the size of a file, and returns its content.
    pub(super) fn resize(
        &mut self,
        inode: Inode,
        size: u64,
        now: u64,
        account: &mut MemoryAccount,
    ) -> Result<&mut [u8], WasiError> {
        let size = usize::try_from(size).map_err(|_| Errno::NOSPC)?;
        let entry = self.change(inode)?;
        let content = entry.content.as_mut().ok_or(Errno::ISDIR)?;
        if size >= content.len() {
            charge(account, size - content.len())?;
            content.resize(size, 0);
        } else {
            account.remove_files(content.len() - size);
            content.truncate(size);
            content.shrink_to_fit();
        }
        entry.modified = now;
        Ok(content)
    }

    pub(super) fn remove(
        &mut self,
        place: &Place<'_>,
        is_directory: bool,
        account: &mut MemoryAccount,
    ) -> Result<(), Errno> {
        let inode = place.existing()?;
        place.check_changeable()?;
        match (is_directory, self.entry(inode)?.is_directory()) {
            (true, false) => return Err(Errno::NOTDIR),
            (false, true) => return Err(Errno::ISDIR),
            _ if self.listing(inode, 0).next().is_some() => return Err(Errno::NOTEMPTY),
            _ => {}
        }
        self.unlink(inode);
        self.free_if_unused(inode, account);
        Ok(())
    }

    pub(super) fn rename(
        &mut self,
        from: &Place<'_>,
        to: &Place<'_>,
        account: &mut MemoryAccount,
    ) -> Result<(), Errno> {
        let inode = from.existing()?;
        from.check_changeable()?;
        to.check_changeable()?;
        let is_directory = self.entry(inode)?.is_directory();
        if to.wants_directory && !is_directory {
            return Err(Errno::NOTDIR);
        }
        let mut ancestor = to.directory;
        while ancestor != ROOT {
            if ancestor == inode {
                return Err(Errno::INVAL);
            }
            ancestor = self.entry(ancestor)?.parent.ok_or(Errno::NOENT)?;
        }
        if to.found.is_some_and(|replaced| replaced != inode) {
            self.remove(to, is_directory, account)?;
        }
        self.unlink(inode);
        self.link(inode, to.directory, to.name);
        Ok(())
    }

    pub(super) fn open(&mut self, inode: Inode) -> Result<(), Errno> {
        self.entry(inode)?.opened += 1;
        Ok(())
    }

    pub(super) fn close(&mut self, inode: Inode, account: &mut MemoryAccount) -> Result<(), Errno> {
        self.entry(inode)?.opened -= 1;
        self.free_if_unused(inode, account);
        Ok(())
    }

    fn link(&mut self, inode: Inode, directory: Inode, name: &[u8]) {
        if let Some(entry) = self.entries.get_mut(&inode) {
            entry.name = name.into();
            entry.parent = Some(directory);
            self.names.insert((directory, entry.name.clone()), inode);
            self.children.insert((directory, inode));
        }
    }

    fn unlink(&mut self, inode: Inode) {
        self.has_changed_start |= Some(inode) <= self.last_of_start;
        if let Some(entry) = self.entries.get_mut(&inode)
            && let Some(directory) = entry.parent.take()
        {
            self.names.remove(&(directory, entry.name.clone()));
            self.children.remove(&(directory, inode));
        }
    }

    fn free_if_unused(&mut self, inode: Inode, account: &mut MemoryAccount) {
        if let Some(entry) = self.entries.get(&inode)
            && entry.parent.is_none()
            && entry.opened == 0
        {
            account.remove_files(ENTRY_BYTES + entry.size());
            self.entries.remove(&inode);
        }
    }
}

fn charge(account: &mut MemoryAccount, bytes: usize) -> Result<(), WasiError> {
    if account.add_files(bytes)? {
        Ok(())
    } else {
        Err(Errno::NOSPC.into())
    }
}
