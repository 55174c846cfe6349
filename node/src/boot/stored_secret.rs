//! Small secrets that `orama dev` generates once and reads again later. Only their owner can read the files.

use std::path::Path;

use anyhow::Context;
use orama_proto::atomic_file;
use zeroize::Zeroizing;

use crate::config::{Secret, read_secret_file};

/// Reads the secret, or generates and stores it.
pub(super) fn find_or_create(
    file: &Path,
    generate: impl FnOnce() -> anyhow::Result<Zeroizing<String>>,
) -> anyhow::Result<Secret> {
    if let Some(found) = find(file)? {
        return Ok(found);
    }
    let secret = Secret::new(generate()?);
    store(file, &secret)?;
    Ok(secret)
}

/// Reads the secret, if there is one.
pub(super) fn find(file: &Path) -> anyhow::Result<Option<Secret>> {
    if !file.exists() {
        return Ok(None);
    }
    read_secret_file(file)
        .map(Some)
        .map_err(|problem| anyhow::anyhow!("{}: {problem}", file.display()))
}

/// Writes the secret so that after a crash the file is complete or missing.
pub(super) fn store(file: &Path, secret: &Secret) -> anyhow::Result<()> {
    let line = Zeroizing::new([secret.expose().as_bytes(), b"\n"].concat());
    atomic_file::replace(file, &file.with_extension("new"), &line)
        .with_context(|| format!("cannot write {}", file.display()))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn secret_is_generated_once_with_owner_only_permissions() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("dev-api-key");
        let generate = |text: &'static str| move || Ok(Zeroizing::new(text.to_owned()));
        let first = find_or_create(&file, generate("one")).unwrap();
        let again = find_or_create(&file, generate("two")).unwrap();
        assert_eq!(
            (first.expose().as_str(), again.expose().as_str()),
            ("one", "one")
        );
        let mode = std::fs::metadata(&file).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        store(&file, &Secret::new(Zeroizing::new("three".into()))).unwrap();
        assert_eq!(find(&file).unwrap().unwrap().expose().as_str(), "three");
        std::fs::write(&file, "").unwrap();
        assert!(find(&file).is_err());
    }
}
