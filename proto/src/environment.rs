//! The names of the CLI's environments, and of their sections in a project's settings.

use crate::manifest::nearest;

/// The environment that always exists.
pub const LOCAL: &str = "local";
const PRODUCTION: [&str; 4] = ["production", "prod", "prd", "live"];

/// Whether `orama dev` has created this environment. On another port than the default, it is `local-PORT`.
pub fn is_local(name: &str) -> bool {
    let port = name.strip_prefix(LOCAL).and_then(|it| it.strip_prefix('-'));
    name == LOCAL || port.is_some_and(|port| port.parse::<u16>().is_ok())
}

pub fn is_production(section: &str) -> bool {
    PRODUCTION.contains(&section.to_lowercase().as_str())
}

/// The section that an environment without one may be meant to get, in which case the top level must not apply. That
/// is a section with a similar name, or the one for production, beside which the top level is for development.
pub fn section_meant_by<'a>(
    environment: &str,
    sections: impl Iterator<Item = &'a str>,
) -> Option<&'a str> {
    let sections = Vec::from_iter(sections);
    if is_local(environment) || sections.contains(&environment) {
        return None;
    }
    let own = environment.to_lowercase();
    sections.into_iter().find(|section| {
        let section = section.to_lowercase();
        let shared = own
            .bytes()
            .zip(section.bytes())
            .take_while(|(a, b)| a == b)
            .count();
        is_production(&section)
            || shared >= 4
            || is_abbreviation(&own, &section)
            || is_abbreviation(&section, &own)
            || own.len() > 3 && nearest(&own, &[&section]).is_some()
    })
}

/// As `stg` and `dev` are of `staging` and `development`.
fn is_abbreviation(short: &str, long: &str) -> bool {
    let mut letters = long.chars();
    short.len() > 2
        && short.get(..1) == long.get(..1)
        && short.chars().all(|wanted| letters.any(|it| it == wanted))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unrelated_environment_gets_the_top_level() {
        let meant = |environment, sections: &'static str| {
            section_meant_by(environment, sections.split(' '))
        };
        for (environment, section) in [
            ("prod", "production"),
            ("eu", "production"),
            ("production", "Prod"),
            ("stage", "staging"),
            ("stg", "staging"),
            ("stgaing", "staging"),
            ("development", "dev"),
        ] {
            assert_eq!(meant(environment, section), Some(section), "{environment}");
        }
        for (environment, sections) in [
            ("production", "staging preview"),
            ("prod", "staging preview"),
            ("eu", "qa"),
            ("prod", "prod production"),
            ("local", "production"),
            ("local-7001", "production"),
        ] {
            assert_eq!(meant(environment, sections), None, "{environment}");
        }
    }
}
