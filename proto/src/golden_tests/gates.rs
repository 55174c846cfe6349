//! No setting or command is added to an existing gate.

#[path = "../golden_gates.rs"]
mod golden_gates;

use crate::command::MetaCommand;
use crate::function::KnownOptions;
use crate::topology::Release;

#[test]
fn golden_gates_of_settings() {
    let settings = KnownOptions::KEYS
        .iter()
        .zip(KnownOptions::GATES)
        .map(|(key, release)| ((*key).to_owned(), *release));
    golden_gates::check("settings", settings);
}

/// The variant of a command, with those of the commands nested in it: `Credentials.IssueApiKey`.
fn name(command: &MetaCommand) -> String {
    let text = format!("{command:?}");
    let variants = text.split([' ', ')']).next().unwrap();
    variants.replace('(', ".")
}

#[test]
fn golden_gates_of_commands() {
    // The golden test of the commands requires a sample of each variant.
    let samples = super::commands::commands()
        .into_iter()
        .chain(super::credentials::commands());
    let commands = samples.map(|(_, command)| (name(&command), command.since()));
    golden_gates::check("commands", commands);
}
