//! Confirms and reports the changes that a deploy makes to Durable Object classes.

use std::io::IsTerminal;

use orama_proto::ErrorCode;
use orama_proto::durable_objects::{AppliedClassChanges, ClassMigrations, ClassRename};

use super::deploy::interrupted_before_publish;
use crate::App;
use crate::error::{ApiFailure, Result};
use crate::interrupt::Interrupt;
use crate::output::printable;
use crate::prompt::confirm_unless;

/// Whether a deploy was rejected because it would delete classes, and the user can be asked about that.
pub(super) fn can_ask(failure: &ApiFailure) -> bool {
    failure.code == ErrorCode::ConfirmationRequired.as_str() && std::io::stdin().is_terminal()
}

/// Shows what the rejected deploy would delete, which only the gateway knows, and asks the user.
///
/// # Errors
/// When the user does not confirm.
pub(super) async fn ask(
    app: &mut App,
    failure: &ApiFailure,
    interrupt: &mut Interrupt,
) -> Result<()> {
    app.out.warn(printable(&failure.message));
    let question = "Delete these classes and all their objects now?";
    tokio::select! {
        () = interrupt.next() => Err(interrupted_before_publish()),
        confirmed = confirm_unless(app, false, "--delete-class", question) => confirmed,
    }
}

pub(super) fn confirm_all(migrations: &mut ClassMigrations) {
    migrations.confirm_delete = migrations.deletions().cloned().collect();
}

pub(super) fn print(app: &mut App, all: &[AppliedClassChanges]) -> Result<()> {
    for changes in all {
        let function = &changes.function;
        app.out
            .line(format!("Durable Object classes of {function}:"))?;
        for tag in &changes.tags {
            app.out.line(format!("  applied migration {tag}"))?;
        }
        for class in &changes.deleted {
            app.out.line(format!(
                "  deleted {class} and its objects; any binding of another Worker to it now fails"
            ))?;
        }
        for ClassRename { from, to } in &changes.renamed {
            app.out.line(format!("  renamed {from} to {to}"))?;
        }
        for class in &changes.created {
            app.out.line(format!("  created {class}"))?;
        }
    }
    Ok(())
}
