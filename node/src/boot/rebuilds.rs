//! Decides whether files that changed during a deploy need another one. A save must not be lost, but a build that
//! writes a different source file each time must not run forever.

use std::collections::BTreeSet;
use std::path::PathBuf;

/// After this many deploys in a row with changes, the files that changed are taken for build output.
const IN_A_ROW_MAX: usize = 3;
/// The limit while a file that started the deploys keeps changing, as it does with an editor's autosave.
const IN_A_ROW_WHILE_EDITING_MAX: usize = 20;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Next {
    Wait,
    /// This file may have been saved during the deploy.
    Deploy(PathBuf),
    /// The build seems to write this file.
    StopLoop(PathBuf),
}

/// Each set holds the changes between two scans, so the limit of a scan bounds it.
#[derive(Debug, Default)]
pub(super) struct Rebuilds {
    in_a_row: usize,
    edited: BTreeSet<PathBuf>,
    generated: BTreeSet<PathBuf>,
}

impl Rebuilds {
    /// Records files that changed while no deploy ran.
    pub(super) fn saved(&mut self, paths: BTreeSet<PathBuf>) {
        self.in_a_row = 0;
        self.generated.retain(|path| !paths.contains(path));
        self.edited = paths;
    }

    pub(super) fn after_deploy(&mut self, mut changed: BTreeSet<PathBuf>) -> Next {
        changed.retain(|path| path.extension().is_none_or(|extension| extension != "wasm"));
        let Some(path) = changed.difference(&self.generated).next().cloned() else {
            return Next::Wait;
        };
        self.in_a_row += 1;
        let limit = if changed.is_disjoint(&self.edited) {
            IN_A_ROW_MAX
        } else {
            IN_A_ROW_WHILE_EDITING_MAX
        };
        if self.in_a_row < limit {
            return Next::Deploy(path);
        }
        self.generated = changed;
        Next::StopLoop(path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn paths(names: &[&str]) -> BTreeSet<PathBuf> {
        names.iter().map(PathBuf::from).collect()
    }

    /// How many more deploys run if each changes this file.
    fn further_deploys(rebuilds: &mut Rebuilds, name: &str) -> usize {
        let deploys = |_: &usize| matches!(rebuilds.after_deploy(paths(&[name])), Next::Deploy(_));
        (0..100).take_while(deploys).count()
    }

    #[test]
    fn a_generated_file_stops_causing_deploys_but_a_save_does_not() {
        let mut rebuilds = Rebuilds::default();
        assert_eq!(further_deploys(&mut rebuilds, "function.wasm"), 0);
        assert_eq!(further_deploys(&mut rebuilds, "stamp.ts"), IN_A_ROW_MAX - 1);
        rebuilds.saved(paths(&["a.ts"]));
        let next = rebuilds.after_deploy(paths(&["stamp.ts", "z.ts"]));
        assert_eq!(next, Next::Deploy("z.ts".into()));
        assert_eq!(rebuilds.after_deploy(paths(&["stamp.ts"])), Next::Wait);
        rebuilds.saved(paths(&["stamp.ts"]));
        let deploys = further_deploys(&mut rebuilds, "stamp.ts");
        assert_eq!(deploys, IN_A_ROW_WHILE_EDITING_MAX - 1);
    }
}
