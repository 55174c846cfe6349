//! The flags of `orama node run`, `orama node recover` and `orama dev`.
//!
//! Values stay strings here. The node validates them together with environment variables and the configuration file, so
//! that all three sources produce the same error messages.

use std::path::PathBuf;
use std::sync::LazyLock;

use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use orama_proto::node_settings::{Arity, Flags, SETTINGS, Setting};

const CONFIG_HELP: &str =
    "YAML configuration file; its keys are the flag names in snake_case [env: ORAMA_CONFIG]";

/// Flags of `orama node run`.
#[derive(Debug, Clone, Default, Args)]
pub struct NodeRunArgs {
    #[command(flatten)]
    pub settings: SettingArgs,
}

/// Flags of `orama dev`.
#[derive(Debug, Clone, Default, Args)]
pub struct DevArgs {
    /// Deploy this directory like `orama deploy`, redeploy when a file changes, and live-reload open browser tabs
    /// [default: the working directory, if it is a Wrangler project]
    #[arg(long, value_name = "DIR")]
    pub watch: Option<PathBuf>,
    /// Deploy a Wrangler project without the bindings that Orama does not support
    #[arg(long)]
    pub skip_unsupported: bool,
    /// Start a local cluster of this many nodes, each in its own process
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=9))]
    pub nodes: u16,
    /// Also serve the site on this port of localhost; 0 picks a free port [default: 8787, or a free port if that is
    /// taken]
    #[arg(long, value_name = "PORT")]
    pub site_port: Option<u16>,
    /// Report to the parent process, and end with it
    #[arg(long, hide = true)]
    pub child: bool,
    #[command(flatten)]
    pub settings: SettingArgs,
}

/// Flags of `orama node recover`.
#[derive(Debug, Clone, Default, Args)]
pub struct NodeRecoverArgs {
    /// Data directory of the node to recover [env: ORAMA_DATA_DIR] [default: /var/lib/orama]
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<String>,
    /// Data directories of other nodes to compare; with --yes, their databases are used where they are more recent
    #[arg(value_name = "DIR")]
    pub others: Vec<PathBuf>,
    /// Perform the recovery. Back up the data directories first
    #[arg(long)]
    pub yes: bool,
    /// Accept the loss of this data group, such as data-2, and all its databases; may be repeated
    #[arg(long = "accept-data-loss", value_name = "GROUP", requires = "yes")]
    pub lose: Vec<String>,
    /// After a recovery: let the node resume deleting data that its metadata does not reference
    #[arg(long, conflicts_with_all = ["yes", "others"])]
    pub finish: bool,
}

/// `--config`, and one flag for each row of the settings table.
#[derive(Debug, Clone, Default)]
pub struct SettingArgs(pub Flags);

fn argument(setting: &Setting) -> Arg {
    let arg = Arg::new(setting.name)
        .value_name(setting.flag.value_name)
        .help(setting.help());
    match setting.flag.arity {
        Arity::One => arg,
        Arity::Switch => arg
            .num_args(0..=1)
            .default_missing_value("true")
            .require_equals(true),
        Arity::Repeated | Arity::CommaSeparated => arg.action(ArgAction::Append),
    }
}

impl Args for SettingArgs {
    fn augment_args(command: Command) -> Command {
        // clap needs flag names with a static lifetime.
        static NAMES: LazyLock<Vec<String>> =
            LazyLock::new(|| SETTINGS.iter().map(|s| s.name.replace('_', "-")).collect());
        let config = Arg::new("config")
            .long("config")
            .value_name("FILE")
            .value_parser(clap::value_parser!(PathBuf))
            .help(CONFIG_HELP);
        let flags = SETTINGS.iter().zip(NAMES.iter());
        command
            .arg(config)
            .args(flags.map(|(setting, name)| argument(setting).long(name.as_str())))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for SettingArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut flags = Flags::default();
        flags.config = matches.get_one("config").cloned();
        for setting in SETTINGS {
            for value in matches
                .get_many::<String>(setting.name)
                .into_iter()
                .flatten()
            {
                flags.add(setting, value);
            }
        }
        Ok(Self(flags))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Flags, clap::Error> {
        let command = SettingArgs::augment_args(Command::new("run"));
        Ok(SettingArgs::from_arg_matches(&command.try_get_matches_from(line.split(' '))?)?.0)
    }

    #[test]
    fn help_shows_the_mesh_address_of_dev() {
        let help = Setting::find("mesh_listen").unwrap().help();
        assert!(help.contains("dev: /ip4/127.0.0.1/tcp/4001"), "{help}");
    }

    #[test]
    fn flags_follow_the_arity_of_their_setting() {
        let flags = parse("run --worker --join a --join b --data-dir d --config c").unwrap();
        assert_eq!(flags.get("worker"), Some("true"));
        assert_eq!(flags.get("join"), Some("a,b"));
        assert_eq!(flags.get("data_dir"), Some("d"));
        assert_eq!(flags.get("log"), None, "the node applies defaults");
        assert_eq!(flags.config, Some("c".into()));
        assert!(parse("run --log a --log b").is_err());
        assert!(parse("run --worker false").is_err());
    }
}
