//! `orama function …`: dispatches the subcommands and parses function names.

mod advice;
mod build;
mod canary;
mod cargo_workspace;
mod class_changes;
mod connect;
mod dead_letters;
mod deploy;
mod deploy_all;
mod discovery;
mod download;
mod go_module;
mod init;
mod init_tests;
mod invoke;
mod logs;
mod manage;
pub(crate) mod project;
mod run_schedule;
mod script_entry;
mod sdk_copy;
mod sdk_upgrade_steps;
mod static_assets;
mod test_host;
mod toolchain;
mod triggers;
mod urls;
mod versions;
mod vitest;
pub(crate) mod wrangler;

pub(crate) use build::on_save::IN_BUILD_VARIABLE;
pub use discovery::has_only_go_builds;
pub use init::{Language, Purpose};
use orama_proto::FunctionName;
pub(crate) use triggers::first_line;

use super::args::{DeployAllArgs, FunctionCommand};
use super::error::{CliError, Result};
use super::interrupt::Interrupt;
use super::{App, secrets};

pub async fn run(app: &mut App, command: FunctionCommand) -> Result<()> {
    match command {
        FunctionCommand::Init {
            name,
            language,
            template,
            shared_module,
        } => init::run(app, &name, language, template, shared_module),
        FunctionCommand::InitTests(args) => init_tests::run(app, &args.dir),
        FunctionCommand::UpdateSdk(args) => sdk_copy::run(app, &args.dir),
        FunctionCommand::VitestPlugin(args) => vitest::write_plugin(app, &args.dir),
        FunctionCommand::TestHost => {
            Interrupt::new()?
                .run_until_signal(test_host::run(app))
                .await
        }
        FunctionCommand::Build(args) => build::run(app, &args.dir, &mut Interrupt::new()?).await,
        FunctionCommand::Deploy(args) => deploy::run(app, &args, &mut Interrupt::new()?).await,
        FunctionCommand::Invoke(args) => invoke::run(app, args).await,
        FunctionCommand::Connect { name } => connect::run(app, &name).await,
        FunctionCommand::List => manage::list(app).await,
        FunctionCommand::Get { name } => manage::get(app, &name).await,
        FunctionCommand::Delete { name, logs, force } => {
            manage::delete(app, &name, logs, force).await
        }
        FunctionCommand::Download { name, dir } => download::run(app, &name, dir).await,
        FunctionCommand::Logs(args) => logs::run(app, args).await,
        FunctionCommand::Versions { name, values } => versions::run(app, &name, values).await,
        FunctionCommand::Rollback {
            name,
            version,
            widen_access,
        } => manage::rollback(app, &name, version, widen_access).await,
        FunctionCommand::Canary { name, percent } => canary::run(app, &name, percent).await,
        FunctionCommand::Promote { name } => canary::end(app, &name, "promote").await,
        FunctionCommand::Abort { name } => canary::end(app, &name, "abort").await,
        FunctionCommand::Enable { name } => manage::enable(app, &name).await,
        FunctionCommand::Disable { name, discard } => manage::disable(app, &name, discard).await,
        FunctionCommand::Secrets(command) => secrets::run(app, command).await,
        FunctionCommand::Triggers(command) => triggers::run(app, command).await,
        FunctionCommand::DeadLetters(command) => dead_letters::run(app, command).await,
        FunctionCommand::Result { id, wait, delete } => {
            if delete {
                invoke::delete_results(app, &["invocations", &id]).await
            } else {
                invoke::result(app, &id, wait).await
            }
        }
        FunctionCommand::Cancel { id } => invoke::cancel(app, &id).await,
        FunctionCommand::DeleteResults { name } => {
            invoke::delete_results(app, &["functions", &name, "results"]).await
        }
    }
}

/// `orama deploy`
pub async fn deploy_all(app: &mut App, args: &DeployAllArgs) -> Result<()> {
    deploy_all::run(app, args, &mut Interrupt::new()?).await
}

/// Parses the name of a function.
fn parse_name(text: &str) -> Result<FunctionName> {
    FunctionName::parse(text)
        .map_err(|e| CliError::Usage(format!("invalid function name {}: {}", e.given, e.rule)))
}

/// Parses `NAME` or `NAME@VERSION`. An invalid version is an error, because it must not silently become the
/// latest one.
pub(crate) fn parse_versioned_name(text: &str) -> Result<String> {
    let Some((name, version)) = text.split_once('@') else {
        return Ok(parse_name(text)?.to_string());
    };
    let name = parse_name(name)?;
    match version.parse::<u64>() {
        Ok(number) if number > 0 && version.bytes().all(|b| b.is_ascii_digit()) => {
            Ok(format!("{name}@{number}"))
        }
        _ => Err(CliError::Usage(format!(
            "{version:?} is not a version: expected NAME@N with N a number from 1"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_read_strictly() {
        assert_eq!(parse_versioned_name("f").unwrap(), "f");
        assert_eq!(parse_versioned_name("f@12").unwrap(), "f@12");
        for bad in [
            "f@", "f@abc", "f@0", "f@-1", "f@+1", "f@1@2", "a/b", "..", "@1", "🚀",
        ] {
            assert!(
                matches!(parse_versioned_name(bad), Err(CliError::Usage(_))),
                "{bad}"
            );
        }
    }
}
