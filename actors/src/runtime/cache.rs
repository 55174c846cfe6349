//! Compiled modules on disk, so that neither a second deploy of the same bytes nor a restart compiles them
//! again.
//!
//! `compiled/<fingerprint>/<cid>.cwasm` holds the machine code, and `<cid>.check` its length and checksum,
//! which is written after it. The files of a snapshot begin with `<cid>-` and a hash of the function's name,
//! and of its variables if it has any.
//! An empty `<cid>.script` marks the state of a script.
//! The fingerprint stands for everything that machine code depends on (wasmtime's version, the engine's
//! settings, the CPU's features), so that files of another engine are never read. A file that does not
//! match its record is deleted and the module compiled again: this cache may be lost at any time, unlike the
//! blobs.

mod transfer;

use std::collections::HashSet;
use std::fs::{self, DirBuilder, File};
use std::hash::Hash;
use std::io::{self, Read, Seek};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use orama_proto::atomic_file;
use orama_proto::gather::Program;
use orama_proto::{ContentId, record};
use serde::{Deserialize, Serialize};
use wasmtime::{Engine, Module};
use xxhash_rust::xxh3::Xxh3;

use super::engine::Tuning;
use super::headroom::Headroom;
use super::snapshot::ResumeState;

/// A part of the fingerprint. Raise it when modules must be compiled again although wasmtime is the same, for
/// example because validation became stricter.
const FORMAT: u32 = 4;
/// The version of [`Check`].
const CHECK_VERSION: u8 = 3;
const CODE: &str = "cwasm";
const CHECK: &str = "check";
const SCRIPT: &str = "script";
const TEMPORARY: &str = "tmp";
/// Separates a module's content id from the name of its snapshot.
const SNAPSHOT: char = '-';
/// The file name suffix of a snapshot that holds environment variables.
const WITH_ENV: &str = "-env";
/// Continues the name of a snapshot, for the earlier one that ends at the lookup of a secret.
const ENDS_AT: &str = "-until";
const FUNCTIONS: &str = "functions";
/// The file name suffix of a script engine.
const ENGINE: &str = "-engine";

/// The record of a file.
#[derive(Serialize, Deserialize)]
pub(crate) struct Check {
    pub(crate) length: u64,
    xxh3: [u8; 16],
    metadata: CodeMetadata,
}

/// The metadata that is stored with a module's machine code.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct CodeMetadata {
    pub(crate) headroom: Headroom,
    /// Set for a snapshot.
    pub(crate) resumed: Option<Box<ResumeState>>,
}

/// Machine code with its metadata.
pub(crate) struct Compiled {
    pub(crate) module: Module,
    pub(crate) metadata: CodeMetadata,
}

/// The name of machine code: of a module, or of its snapshot for a function.
#[derive(Debug, Clone, PartialEq, Eq, Hash, derive_more::Display)]
pub(crate) struct CodeName(String);

impl CodeName {
    pub(crate) fn module(cid: &ContentId) -> Self {
        Self(cid.to_string())
    }

    /// An engine for scripts, by the content id of its code.
    pub(crate) fn engine(code: &ContentId) -> Self {
        Self(format!("{code}{ENGINE}"))
    }

    pub(crate) fn snapshot(program: &Program) -> Self {
        let whole = Self::whole_snapshot(program);
        let Some(lookup) = &program.ends_at else {
            return whole;
        };
        let lookup = xxhash_rust::xxh3::xxh3_128(serde_json::json!(lookup).to_string().as_bytes());
        Self(format!("{whole}{ENDS_AT}{lookup:032x}"))
    }

    /// The snapshot of a program that finds no secret.
    pub(crate) fn whole_snapshot(program: &Program) -> Self {
        let Program {
            module,
            function,
            env,
            args,
            ..
        } = program;
        if !program.has_settings() {
            let function = xxhash_rust::xxh3::xxh3_128(function.as_str().as_bytes());
            return Self(format!("{module}{SNAPSHOT}{function:032x}"));
        }
        // Namespaces share modules, so none may be able to choose variables that collide with another's.
        let settings = if args.is_empty() {
            serde_json::json!([function, env])
        } else {
            serde_json::json!([function, env, args])
        };
        let settings = ContentId::of(settings.to_string().as_bytes());
        Self(format!("{module}{SNAPSHOT}{settings}{WITH_ENV}"))
    }

    /// A module's individually compiled functions, from which its snapshots are compiled.
    pub(crate) fn functions(cid: &ContentId) -> Self {
        Self(format!("{cid}{SNAPSHOT}{FUNCTIONS}"))
    }
}

/// The result of looking a module up in the cache.
pub(crate) enum Cached {
    Module(Compiled),
    Absent,
    /// The file did not match its record and was deleted.
    Damaged(String),
    /// The file was intact, but the engine does not accept it. It was deleted.
    Incompatible(String),
}

/// The directory of compiled modules that fit this node's engines.
pub(crate) struct Cache {
    dir: PathBuf,
    engines: Vec<Engine>,
    pub(crate) fingerprint: String,
}

impl Cache {
    /// Opens the directory, and deletes files of other engines and of interrupted writes.
    pub(crate) fn open(
        root: &Path,
        engines: Vec<Engine>,
        tuning: Tuning,
        is_shared: bool,
    ) -> io::Result<Self> {
        let name = fingerprint(&engines, tuning, is_shared);
        let dir = root.join(&name);
        DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;
        for entry in fs::read_dir(root)? {
            let entry = entry?;
            let other = entry.file_name();
            if other != *name && is_fingerprint(&other.to_string_lossy()) {
                tracing::info!(directory = %entry.path().display(), "removing modules compiled for another engine");
                fs::remove_dir_all(entry.path())?;
            }
        }
        for entry in fs::read_dir(&dir)? {
            let path = entry?.path();
            if path.extension().unwrap_or_default() == TEMPORARY {
                fs::remove_file(path)?;
            }
        }
        Ok(Self {
            dir,
            engines,
            fingerprint: name,
        })
    }

    fn path(&self, name: &CodeName, extension: &str) -> PathBuf {
        self.dir.join(format!("{}.{extension}", name.0))
    }

    /// Whether there is machine code of this name. The file is not checked.
    pub(crate) fn contains(&self, name: &CodeName) -> bool {
        self.path(name, CHECK).exists()
    }

    /// Maps a compiled module after checking it against its record.
    pub(crate) fn load(&self, name: &CodeName) -> io::Result<Cached> {
        let (Some(check), Some(mut code)) = (
            open(&self.path(name, CHECK))?,
            open(&self.path(name, CODE))?,
        ) else {
            // An interrupted write has left only one file of the pair.
            self.remove(name)?;
            return Ok(Cached::Absent);
        };
        let rejected = match verify(check, &mut code) {
            Ok(Check { metadata, .. }) => match self.map(&code) {
                Ok(module) => return Ok(Cached::Module(Compiled { module, metadata })),
                Err(e) => Cached::Incompatible(format!("{e:#}")),
            },
            Err(Mismatch::Damaged(why)) => Cached::Damaged(why),
            Err(Mismatch::Io(e)) => return Err(e),
        };
        self.remove(name)?;
        Ok(rejected)
    }

    /// Maps machine code with the engine that it was compiled for. The others reject it.
    fn map(&self, code: &File) -> Result<Module, wasmtime::Error> {
        let mut first_error = None;
        for engine in &self.engines {
            match map(engine, code.try_clone()?) {
                Ok(module) => return Ok(module),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        Err(first_error.unwrap_or_else(|| wasmtime::Error::msg("there is no engine")))
    }

    /// Reads a file after checking it against its record. `None` when it is missing or damaged.
    pub(crate) fn read(&self, name: &CodeName) -> io::Result<Option<Vec<u8>>> {
        let files = open(&self.path(name, CHECK))?.zip(open(&self.path(name, CODE))?);
        let Some((check, mut file)) = files else {
            return Ok(None);
        };
        match verify(check, &mut file) {
            Ok(_) => {
                let mut bytes = Vec::new();
                file.read_to_end(&mut bytes).map(|_| Some(bytes))
            }
            Err(Mismatch::Damaged(_)) => Ok(None),
            Err(Mismatch::Io(e)) => Err(e),
        }
    }

    /// Stores machine code. When this returns, it survives a power cut.
    ///
    /// # Errors
    /// Also fails if the write would use the disk space that is reserved for the cluster's metadata.
    pub(crate) fn store(
        &self,
        name: &CodeName,
        code: &[u8],
        metadata: CodeMetadata,
    ) -> io::Result<()> {
        self.check_space(code.len() as u64)?;
        let check = Check {
            length: code.len() as u64,
            xxh3: xxhash_rust::xxh3::xxh3_128(code).to_le_bytes(),
            metadata,
        };
        self.replace(&self.path(name, CODE), code)?;
        self.store_check(name, &check)
    }

    fn check_space(&self, bytes: u64) -> io::Result<()> {
        if !orama_cluster::has_space_for_bulk(&self.dir, bytes) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }

    fn store_check(&self, name: &CodeName, check: &Check) -> io::Result<()> {
        let check = record::encode(CHECK_VERSION, check).map_err(io::Error::other)?;
        self.replace(&self.path(name, CHECK), &check)
    }

    /// Replaces a file as a whole, so that readers see the old bytes or the new ones. The old file is unlinked
    /// and not written to, because it may be mapped and running.
    fn replace(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        atomic_file::replace(path, &path.with_added_extension(TEMPORARY), bytes)
    }

    /// Marks a module as the state of a script, which is cheap to create again.
    pub(crate) fn mark_as_script(&self, name: &CodeName) -> io::Result<()> {
        File::create(self.path(name, SCRIPT)).map(drop)
    }

    /// Removes a module.
    pub(crate) fn remove(&self, name: &CodeName) -> io::Result<()> {
        // The record is deleted before the code, because code without a record is never loaded.
        for extension in [SCRIPT, CHECK, CODE] {
            match fs::remove_file(self.path(name, extension)) {
                Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
                _ => {}
            }
        }
        Ok(())
    }

    /// Deletes modules that are not in `keep`. If `in_memory` is given, also deletes the script engines and states that
    /// are not in it. Returns the number deleted.
    pub(crate) fn sweep(
        &self,
        keep: &HashSet<ContentId>,
        in_memory: Option<&HashSet<ContentId>>,
    ) -> io::Result<u64> {
        let mut removed = 0;
        for entry in fs::read_dir(&self.dir)? {
            let path = entry?.path();
            if path.extension().is_none_or(|extension| extension != CODE) {
                continue;
            }
            let stem = path.file_stem().unwrap_or_default().to_string_lossy();
            // A snapshot is deleted together with its module.
            let module = stem.split(SNAPSHOT).next().unwrap_or_default();
            let Ok(cid) = ContentId::parse(module) else {
                continue;
            };
            let name = CodeName(stem.into_owned());
            let is_idle = in_memory.is_some_and(|ids| !ids.contains(&cid));
            let is_kept = if name.0.ends_with(ENGINE) {
                !is_idle
            } else {
                keep.contains(&cid) && !(is_idle && self.path(&name, SCRIPT).exists())
            };
            if !is_kept {
                self.remove(&name)?;
                removed += u64::from(name != CodeName::functions(&cid));
            }
        }
        Ok(removed)
    }

    /// Deletes the snapshots with environment variables, and the compiled functions, that are not in `keep`.
    pub(crate) fn sweep_outdated(&self, keep: &HashSet<CodeName>) -> io::Result<()> {
        for entry in fs::read_dir(&self.dir)? {
            let path = entry?.path();
            let name = CodeName(
                path.file_stem()
                    .unwrap_or_default()
                    .to_string_lossy()
                    .into_owned(),
            );
            let whole = name.0.split(ENDS_AT).next().unwrap_or_default();
            let can_be_outdated = whole.ends_with(WITH_ENV) || whole.ends_with(FUNCTIONS);
            if can_be_outdated && !keep.contains(&CodeName(whole.to_owned())) {
                self.remove(&name)?;
            }
        }
        Ok(())
    }
}

fn open(path: &Path) -> io::Result<Option<File>> {
    match File::open(path) {
        Ok(file) => Ok(Some(file)),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(e),
    }
}

#[derive(derive_more::From)]
enum Mismatch {
    #[from]
    Io(io::Error),
    Damaged(String),
}

/// Checks a file against its record and rewinds it. Returns the record.
fn verify(check: File, code: &mut File) -> Result<Check, Mismatch> {
    let mut bytes = Vec::new();
    // A valid record has only tens of bytes.
    check.take(4096).read_to_end(&mut bytes)?;
    let check: Check = record::decode(CHECK_VERSION, &bytes)
        .map_err(|e| Mismatch::Damaged(format!("its checksum file is unreadable: {e}")))?;
    let length = code.metadata()?.len();
    if length != check.length {
        return Err(Mismatch::Damaged(format!(
            "it has {length} bytes, its checksum file says {}",
            check.length
        )));
    }
    let mut hash = Xxh3::new();
    let mut buffer = vec![0; 256 * 1024];
    loop {
        match code.read(&mut buffer)? {
            0 => break,
            n => hash.update(&buffer[..n]),
        }
    }
    if hash.digest128().to_le_bytes() != check.xxh3 {
        return Err(Mismatch::Damaged("its checksum is wrong".into()));
    }
    code.rewind()?;
    Ok(check)
}

/// Maps checked machine code into memory.
#[allow(unsafe_code)]
fn map(engine: &Engine, code: File) -> Result<Module, wasmtime::Error> {
    // SAFETY: `deserialize_open_file` demands that the file is what
    // `precompile_module` made and that it does not change while it is mapped.
    // - Made by the cluster: only `Cache::store` and `Cache::install` write into
    //   this directory, which is ours alone (mode 0700, in the locked data directory
    //   that also holds the node's keys: who can write here has the node already).
    //   `install` takes only files from the same directory of a member with this
    //   release and fingerprint, and members are trusted fully. Length and checksum
    //   of this very file, by descriptor and not by name, were compared just before;
    //   wasmtime itself then compares version and settings.
    // - Does not change: files are replaced by rename and removed by unlink,
    //   never written in place or truncated, and the mapping holds the inode.
    unsafe { Module::deserialize_open_file(engine, code) }
}

fn fingerprint(engines: &[Engine], tuning: Tuning, is_shared: bool) -> String {
    let mut hash = Xxh3::new();
    FORMAT.hash(&mut hash);
    // A production node must not run the code that `orama dev` left in its directory.
    if tuning == Tuning::FastCompilation {
        "development".hash(&mut hash);
    }
    // Switching the sharing off discards what was fetched.
    if !is_shared {
        "unshared".hash(&mut hash);
    }
    // Tests stand in for another CPU with it.
    if let Some(salt) = std::env::var_os("TEST_ORAMA_FINGERPRINT") {
        salt.hash(&mut hash);
    }
    for engine in engines {
        engine.precompile_compatibility_hash().hash(&mut hash);
    }
    format!("{:032x}", hash.digest128())
}

fn is_fingerprint(name: &str) -> bool {
    name.len() == 32 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Whether a disk or quota is full.
pub(crate) fn is_full(e: &io::Error) -> bool {
    matches!(
        e.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}
