//! The settings of a node. Each is declared once, in `table.rs`. The CLI builds its flags from that table, and the node
//! takes its defaults and validation from it.

mod origin;
mod parsers;
mod table;

use std::collections::BTreeMap;
use std::path::PathBuf;

pub use origin::Origin;
pub use parsers::{domain_name, is_node_name, non_empty};
pub use table::{BODY_MEMORY_RULE, SETTINGS, Settings};

/// The command that is run. It decides defaults, and whether secrets are required.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// `orama node run`.
    Node,
    /// `orama dev`.
    Dev,
}

/// The format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogFormat {
    /// Human-readable text.
    Text,
    /// A JSON object on each line.
    Json,
}

/// A setting whose value breaks a rule.
#[derive(Debug)]
pub struct InvalidSetting {
    pub name: &'static str,
    pub rule: String,
}

/// A row of the table.
#[derive(Debug)]
pub struct Setting {
    /// The key in the configuration file.
    pub name: &'static str,
    description: &'static str,
    pub flag: Flag,
}

impl Setting {
    pub fn find(name: &str) -> Option<&'static Self> {
        SETTINGS.iter().find(|setting| setting.name == name)
    }

    pub fn is_list(&self) -> bool {
        matches!(self.flag.arity, Arity::Repeated | Arity::CommaSeparated)
    }

    /// The default, written like a value of the flag.
    pub fn default_for(&self, mode: Mode) -> Option<&'static str> {
        let dev = self.flag.dev.filter(|_| mode == Mode::Dev);
        dev.or(self.flag.default)
    }

    /// The text for `--help`, which includes the environment variable and the default.
    pub fn help(&self) -> String {
        let flag = &self.flag;
        let mut env = variable(self.name);
        if flag.arity == Arity::CommaSeparated {
            env.push_str(", comma-separated");
        }
        let help = format!("{} [env: {env}]", self.description.trim());
        let template = match (flag.shown_as, flag.default, flag.dev) {
            (Some(template), ..) => template,
            (None, Some(_), Some(_)) => "{default}, dev: {dev}",
            (None, Some(_), None) => "{default}",
            (None, None, _) => return help,
        };
        let default = template
            .replace("{default}", flag.default.unwrap_or_default())
            .replace("{dev}", flag.dev.unwrap_or_default());
        format!("{help} [default: {default}]")
    }
}

/// The environment variable of a setting.
pub fn variable(name: &str) -> String {
    format!("ORAMA_{}", name.to_uppercase())
}

/// How many values a flag takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Arity {
    One,
    /// The flag alone means `true`.
    Switch,
    /// The flag may be repeated, and each value may be a comma-separated list.
    Repeated,
    /// Like `Repeated`, and the help mentions the commas.
    CommaSeparated,
}

/// The syntax and the defaults of a setting's flag.
#[derive(Debug)]
pub struct Flag {
    /// The placeholder for the value in `--help`.
    pub value_name: &'static str,
    pub arity: Arity,
    default: Option<&'static str>,
    dev: Option<&'static str>,
    shown_as: Option<&'static str>,
}

const fn flag(value_name: &'static str) -> Flag {
    Flag {
        value_name,
        arity: Arity::One,
        default: None,
        dev: None,
        shown_as: None,
    }
}

impl Flag {
    const fn arity(self, arity: Arity) -> Self {
        Self { arity, ..self }
    }
    const fn default(mut self, value: &'static str) -> Self {
        self.default = Some(value);
        self
    }
    /// Sets a different default for `orama dev`.
    const fn dev(mut self, value: &'static str) -> Self {
        self.dev = Some(value);
        self
    }
    /// Describes the default in `--help`. `{default}` and `{dev}` are replaced by their values.
    const fn shown_as(mut self, template: &'static str) -> Self {
        self.shown_as = Some(template);
        self
    }
}

/// The unparsed settings on a command line.
#[derive(Debug, Clone, Default)]
pub struct Flags {
    /// The configuration file.
    pub config: Option<PathBuf>,
    values: BTreeMap<&'static str, String>,
}

impl Flags {
    /// A flag's value. The values of a repeated flag are joined by commas.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    /// Records one occurrence of a flag.
    pub fn add(&mut self, setting: &Setting, value: &str) {
        let value = match self.get(setting.name) {
            Some(earlier) if setting.is_list() => format!("{earlier},{value}"),
            _ => value.to_owned(),
        };
        self.values.insert(setting.name, value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_default_passes_its_own_parser() {
        for mode in [Mode::Node, Mode::Dev] {
            Settings::parse(|name| Some(Setting::find(name)?.default_for(mode)?.into())).unwrap();
        }
    }

    #[test]
    fn help_includes_the_variable_and_the_default() {
        let help = |name| Setting::find(name).unwrap().help();
        assert_eq!(
            help("log"),
            "Log level or tracing filter [env: ORAMA_LOG] [default: info; dev: warn]"
        );
        assert!(help("drain_delay").ends_with("[default: 5s, dev: 0s]"));
        assert!(help("drain_timeout").ends_with("[default: 30s]"));
        assert!(help("join").ends_with("repeated [env: ORAMA_JOIN, comma-separated]"));
    }
}
