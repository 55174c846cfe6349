//! Translates `services`, and checks the functions that they bind.

use orama_proto::function::KnownOptions;
use serde_json::json;

use super::config::Config;
use super::durable_objects::worker_unless_own;
use super::settings::ServiceBinding;

pub(super) const KEY: &str = "services";

/// The function that a binding calls, unless that is this Worker.
pub(super) fn other_worker(config: &Config, binding: &ServiceBinding) -> Option<String> {
    worker_unless_own(config, &binding.service, binding.environment.as_deref())
}

/// The JavaScript expression that creates a binding.
pub(super) fn expression(config: &Config, binding: &ServiceBinding) -> String {
    let options = json!({
        "function": other_worker(config, binding),
        "entrypoint": binding.entrypoint,
        "props": binding.props,
    });
    format!("service({options})")
}

/// Warns of each binding whose calls will fail. That is no error, because two Workers may bind each other. `find`
/// returns the options of a function as they will be after the deploy.
pub(super) fn warn_of_failing_calls<'a>(
    config: &mut Config,
    caller: &str,
    find: impl Fn(&str) -> Option<&'a KnownOptions>,
) {
    let mut warnings = Vec::new();
    for binding in &config.settings.services {
        let Some(worker) = other_worker(config, binding).filter(|it| it != caller) else {
            continue;
        };
        let is_allowed =
            |listed: &[String]| listed.is_empty() || listed.iter().any(|it| it == caller);
        let condition = match find(&worker) {
            None => "is deployed to the namespace".to_owned(),
            Some(options) if is_allowed(&options.invocable_by) => continue,
            Some(_) => format!("lists {caller} in `invocable_by`"),
        };
        let name = &binding.binding;
        warnings.push(format!(
            "calls through {name} fail until {worker} {condition}"
        ));
    }
    config.findings.warnings.extend(warnings);
}

#[cfg(test)]
mod tests {
    use super::super::tests::directory;
    use super::*;

    fn config() -> Config {
        let text = "name = 'app'
            services = [{ binding = 'NOT_INHERITED', service = 'app' }]
            env.staging.services = [
              { binding = 'SELF', service = 'app-staging' },
              { binding = 'LIVE', service = 'app', entrypoint = 'Admin', props = { role = '' } },
              { binding = 'AUTH', service = 'auth', environment = 'test' },
            ]";
        let dir = directory(&[("wrangler.toml", text)]);
        Config::find(dir.path(), Some("staging")).unwrap().unwrap()
    }

    #[test]
    fn binding_names_its_function_unless_that_is_the_worker_itself() {
        let config = config();
        let options = |binding: &ServiceBinding| {
            let source = expression(&config, binding);
            let json = source.trim_start_matches("service(").trim_end_matches(')');
            serde_json::from_str::<serde_json::Value>(json).unwrap()
        };
        let expected = [
            json!({"function": null, "entrypoint": null, "props": null}),
            json!({"function": "app", "entrypoint": "Admin", "props": {"role": ""}}),
            json!({"function": "auth-test", "entrypoint": null, "props": null}),
        ];
        let bindings = config.settings.services.iter();
        assert_eq!(Vec::from_iter(bindings.map(options)), expected);
        assert!(config.findings.unsupported.is_empty());
    }

    #[test]
    fn missing_or_closed_target_gets_a_warning() {
        let mut config = config();
        config.findings.warnings.clear();
        let closed = KnownOptions {
            invocable_by: vec!["other".to_owned()],
            ..KnownOptions::default()
        };
        warn_of_failing_calls(&mut config, "app-staging", |name| {
            (name == "app").then_some(&closed)
        });
        let expected = [
            "calls through LIVE fail until app lists app-staging in `invocable_by`",
            "calls through AUTH fail until auth-test is deployed to the namespace",
        ];
        assert_eq!(config.findings.warnings, expected);
    }
}
