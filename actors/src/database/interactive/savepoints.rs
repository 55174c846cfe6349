//! The savepoints of a transaction by their names, and the failed statement that none of them has undone.

use orama_proto::sql::{SavepointOp, SqlError, SqlOp};

#[derive(Default)]
pub(super) struct Savepoints {
    /// The outermost first.
    names: Vec<String>,
    /// Ops that the leader gets with the next statement or the commit, because they cannot fail.
    pub(super) unsent: Vec<SqlOp>,
    /// The first such failure, and how many of the savepoints are older than it.
    failure: Option<(SqlError, usize)>,
}

impl Savepoints {
    pub(super) fn create(&mut self, name: String) {
        self.names.push(name);
        self.unsent.push(SavepointOp::Create.op());
    }

    /// Removes a savepoint and the later ones. Returns its position.
    pub(super) fn release(&mut self, name: &str) -> Result<usize, SqlError> {
        let position = self.position(name)?;
        self.keep(position);
        Ok(position)
    }

    pub(super) fn roll_back_to(&mut self, name: &str) -> Result<(), SqlError> {
        let position = self.position(name)?;
        self.keep(position + 1);
        self.unsent.push(SavepointOp::RollBack.op());
        self.failure.take_if(|(_, older)| position < *older);
        Ok(())
    }

    pub(super) fn note_failure(&mut self, error: &SqlError) {
        let older = self.names.len();
        self.failure.get_or_insert_with(|| (error.clone(), older));
    }

    pub(super) fn failure(&self) -> Option<&SqlError> {
        self.failure.as_ref().map(|(error, _)| error)
    }

    fn position(&self, name: &str) -> Result<usize, SqlError> {
        let position = self.names.iter().rposition(|known| known == name);
        position.ok_or_else(|| SqlError::invalid(format!("no such savepoint: {name}")))
    }

    fn keep(&mut self, count: usize) {
        let released = self.names.drain(count..);
        self.unsent
            .extend(released.map(|_| SavepointOp::Release.op()));
        if let Some((_, older)) = &mut self.failure {
            *older = count.min(*older);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs `+a` (create), `-a` (release), `<a` (roll back to) and `!` (a statement fails).
    fn after(script: &str) -> Savepoints {
        let mut savepoints = Savepoints::default();
        for step in script.split(' ') {
            match step.split_at(1) {
                ("+", name) => savepoints.create(name.into()),
                ("-", name) => drop(savepoints.release(name).unwrap()),
                ("<", name) => savepoints.roll_back_to(name).unwrap(),
                _ => savepoints.note_failure(&SqlError::invalid("failed")),
            }
        }
        savepoints
    }

    #[test]
    fn only_a_rollback_to_an_older_savepoint_undoes_a_failure() {
        for script in ["+a ! <a", "+a +b ! -b <a", "+a ! +b ! <a", "+a +a ! <a"] {
            assert!(after(script).failure().is_none(), "{script}");
        }
        for script in ["! +a <a", "+a ! -a +a <a", "+a ! +a ! <a", "+a ! <a !"] {
            assert!(after(script).failure().is_some(), "{script}");
        }
    }

    #[test]
    fn names_become_ops_on_the_innermost_savepoint() {
        use SavepointOp::{Create, Release, RollBack};
        let mut savepoints = after("+a +b +c <a +b -a");
        let ops = Vec::from_iter(savepoints.unsent.iter().filter_map(SavepointOp::of));
        let expected = [
            Create, Create, Create, Release, Release, RollBack, Create, Release, Release,
        ];
        assert_eq!(ops, expected);
        assert!(savepoints.release("a").is_err());
    }
}
