//! Records the inputs of a project's last build as file hashes. Modification times are unreliable: a copied, restored
//! or synchronised file may have changed and still be older than the module.

use std::collections::BTreeMap;
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{fs, io};

use orama_proto::ContentId;
use serde::{Deserialize, Serialize};

use super::super::project::Project;

/// Everything that can change a module.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inputs {
    /// Files with the hashes of their contents.
    pub files: BTreeMap<PathBuf, ContentId>,
    /// A hash of everything else: the compiler, its settings and environment.
    rest: ContentId,
}

impl Inputs {
    /// Hashes the files. `rest` describes all other inputs.
    pub fn read(files: impl IntoIterator<Item = PathBuf>, rest: &str) -> io::Result<Self> {
        let content = |file: PathBuf| {
            let content = ContentId::of(&fs::read(&file)?);
            Ok((file, content))
        };
        Ok(Self {
            files: files.into_iter().map(content).collect::<io::Result<_>>()?,
            rest: ContentId::of(rest.as_bytes()),
        })
    }
}

/// A finished build.
#[derive(Debug, Serialize, Deserialize)]
pub struct LastBuild {
    pub inputs: Inputs,
    pub module: ContentId,
}

/// The file that records a project's last build. It is kept in the CLI's home directory rather than embedded in the
/// module, because local paths would make the module differ between machines.
pub struct BuildRecord(PathBuf);

impl BuildRecord {
    /// `home` is the CLI's home directory.
    pub fn for_project(project: &Project, home: &Path) -> Self {
        let dir = fs::canonicalize(&project.dir).unwrap_or_else(|_| project.dir.clone());
        let name = ContentId::of(dir.as_os_str().as_encoded_bytes());
        Self(home.join(format!("builds/{name}.json")))
    }

    /// The last build, and when it ended.
    pub fn last(&self) -> Option<(LastBuild, SystemTime)> {
        let built_at = fs::metadata(&self.0).ok()?.modified().ok()?;
        let last_build = serde_json::from_slice(&fs::read(&self.0).ok()?).ok()?;
        Some((last_build, built_at))
    }

    /// Records a build. An error is ignored, since it only causes another build.
    pub fn save(&self, last_build: &LastBuild) {
        let Ok(text) = serde_json::to_vec(last_build) else {
            return self.forget();
        };
        if let Some(dir) = self.0.parent() {
            // Use mode 0700: this may also create the CLI's home directory, which holds credentials.
            let _ = DirBuilder::new().recursive(true).mode(0o700).create(dir);
        }
        if fs::write(&self.0, text).is_err() {
            self.forget();
        }
    }

    /// Forces the next build to compile.
    pub fn forget(&self) {
        let _ = fs::remove_file(&self.0);
    }
}
