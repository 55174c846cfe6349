//! Fetches and compiles QuickJS and SQLite. Each takes up to a minute, so their object files are kept.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, panic, thread};

use crate::clang::{ENGINE_FLAGS, SQLITE_FLAGS, clang};
use crate::{Result, patches, run};

/// The directories with the C sources of each library.
pub(crate) struct Sources {
    pub(crate) quickjs: PathBuf,
    pub(crate) sqlite: PathBuf,
}

/// The object files of each library.
pub(crate) struct Libraries {
    pub(crate) quickjs: Vec<PathBuf>,
    pub(crate) sqlite: Vec<PathBuf>,
}

struct Library {
    /// The C file that is patched, without its extension. Its directory has the same name.
    name: &'static str,
    other_files: &'static [&'static str],
    flags: &'static [&'static str],
    patch: fn(String) -> Result<String>,
}

const QUICKJS: Library = Library {
    name: "quickjs",
    other_files: &["libregexp", "libunicode", "dtoa"],
    flags: ENGINE_FLAGS,
    patch: patches::quickjs,
};

const SQLITE: Library = Library {
    name: "sqlite3",
    other_files: &[],
    flags: SQLITE_FLAGS,
    patch: patches::sqlite,
};

impl Sources {
    /// Has cargo fetch the crates that `engine/sources/Cargo.toml` names, and finds the libraries in them.
    pub(crate) fn fetch() -> Result<Self> {
        let cargo = env::var("CARGO")?;
        let metadata = |flags: &[&str]| {
            run(Command::new(&cargo)
                .args(["metadata", "--format-version=1", "--locked"])
                .arg("--manifest-path=engine/sources/Cargo.toml")
                .args(flags))
        };
        let metadata = metadata(&["--offline"]).or_else(|_| metadata(&[]))?;
        Ok(Self {
            quickjs: QUICKJS.find(&metadata)?,
            sqlite: SQLITE.find(&metadata)?,
        })
    }

    pub(crate) fn compile(&self, out: &Path) -> Result<Libraries> {
        thread::scope(|scope| {
            let sqlite = scope.spawn(|| SQLITE.compile(&self.sqlite, out));
            let quickjs = QUICKJS.compile(&self.quickjs, out)?;
            let sqlite = sqlite.join().unwrap_or_else(|e| panic::resume_unwind(e))?;
            Ok(Libraries { quickjs, sqlite })
        })
    }
}

impl Library {
    fn find(&self, metadata: &str) -> Result<PathBuf> {
        let name = self.name;
        let manifests = metadata.split(r#""manifest_path":""#).skip(1);
        let found = manifests
            .filter_map(|rest| Path::new(rest.split('"').next()?).parent())
            .map(|package| package.join(name))
            .find(|directory| directory.join(format!("{name}.c")).is_file());
        found.ok_or_else(|| format!("cargo names no crate with {name}.c").into())
    }

    /// Compiles the library, unless that was done with the same sources and compiler.
    fn compile(&self, sources: &Path, out: &Path) -> Result<Vec<PathBuf>> {
        let mut files = vec![self.name];
        files.extend(self.other_files);
        let objects: Vec<PathBuf> = files
            .iter()
            .map(|file| out.join(format!("{file}.o")))
            .collect();
        let main_file = format!("{}.c", self.name);
        let patched = (self.patch)(fs::read_to_string(sources.join(&main_file))?)?;
        let mut command = clang(self.flags);
        let compiler = run(command.arg("--version"))?;
        let flags: Vec<_> = command.get_args().collect();
        let made_from = format!("{}\n{flags:?}\n{compiler}{patched}", sources.display());
        let record = out.join(format!("{}.txt", self.name));
        if fs::read_to_string(&record).is_ok_and(|recorded| recorded == made_from) {
            return Ok(objects);
        }
        fs::write(&record, "")?;
        fs::write(out.join(main_file), patched)?;
        for (file, object) in files.iter().zip(&objects) {
            let directory = if *file == self.name { out } else { sources };
            run(clang(self.flags)
                .args(["-w", "-I"])
                .arg(sources)
                .arg("-c")
                .arg(directory.join(format!("{file}.c")))
                .arg("-o")
                .arg(object))?;
        }
        fs::write(record, made_from)?;
        Ok(objects)
    }
}
