//! Checks the bindings to Durable Object classes of other Workers, before the build puts them into the module.

use std::collections::BTreeMap;

use orama_proto::api::FunctionList;
use orama_proto::function::KnownOptions;

use super::super::project::Project;
use super::durable_objects::{BINDINGS_KEY, other_worker};
use crate::client::Client;
use crate::error::Result;

/// Reports each binding as unsupported whose class is neither deployed nor in `projects`, and removes it. So it fails
/// the deploy, or stays undefined with `--skip-unsupported`.
pub async fn resolve(client: &Client, projects: &mut [Project]) -> Result<()> {
    let mut configs = projects.iter().filter_map(|it| it.wrangler.as_ref());
    let binds_other_worker = configs.any(|config| {
        let mut bindings = config.settings.durable_objects.bindings.iter();
        bindings.any(|binding| other_worker(config, binding).is_some())
    });
    if !binds_other_worker {
        return Ok(());
    }
    let deployed: FunctionList = client.get(&["functions"], &[]).await?.parse()?;
    let deployed = deployed.functions.into_iter();
    let mut functions: BTreeMap<String, KnownOptions> =
        deployed.map(|it| (it.name, it.options)).collect();
    for Project { manifest, .. } in projects.iter() {
        let options = KnownOptions::clone(&manifest.spec.options);
        functions.insert(manifest.name.to_string(), options);
    }
    for project in projects {
        resolve_in(project, &functions);
    }
    Ok(())
}

fn resolve_in(project: &mut Project, functions: &BTreeMap<String, KnownOptions>) {
    let Some(config) = &mut project.wrangler else {
        return;
    };
    let caller = project.manifest.name.to_string();
    for binding in std::mem::take(&mut config.settings.durable_objects.bindings) {
        if let Some(worker) = other_worker(config, &binding) {
            let name = &binding.name;
            let class = &binding.class_name;
            let options = functions.get(&worker);
            let Some(options) = options.filter(|it| it.durable_objects.contains(class)) else {
                let advice = format!(
                    "the namespace has no Worker {worker} with the class {class}; deploy that Worker first"
                );
                config
                    .findings
                    .reject(BINDINGS_KEY, &[name.as_str()], &advice);
                continue;
            };
            if !options.invocable_by.is_empty() && !options.invocable_by.contains(&caller) {
                config.findings.warn(format!(
                    "calls through {name} fail until {worker} lists {caller} in `invocable_by`"
                ));
            }
        }
        config.settings.durable_objects.bindings.push(binding);
    }
}
