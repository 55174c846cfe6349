//! Checks the bindings to other Workers and to their Durable Object classes, before the build puts them into the module.

use std::collections::BTreeMap;

use orama_proto::api::FunctionList;
use orama_proto::api::durable_objects::DurableClassList;
use orama_proto::durable_objects::ClassRename;
use orama_proto::function::KnownOptions;

use super::super::project::Project;
use super::durable_objects::{BINDINGS_KEY, other_worker};
use super::services;
use crate::client::Client;
use crate::durable_objects::CLASSES_PATH;
use crate::error::Result;

/// A function as it will be after the deploy.
struct Worker {
    options: KnownOptions,
    /// The renames in its project, if that is a part of the deploy.
    renames: Vec<ClassRename>,
}

impl Worker {
    /// The name under which it declares the class that was named `former`.
    async fn new_name(&self, client: &Client, function: &str, former: &str) -> Option<String> {
        let declared = &self.options.durable_objects;
        for ClassRename { from, to } in &self.renames {
            if from == former && declared.contains(to) {
                return Some(to.clone());
            }
        }
        // This only improves an error message, so a failure is ignored.
        let response = client.get(&CLASSES_PATH, &[]).await.ok()?;
        let list: DurableClassList = response.parse().ok()?;
        let mut classes = list.classes.into_iter();
        let renamed = classes.find(|it| {
            it.function == function && it.former_names.iter().any(|name| name == former)
        })?;
        declared.contains(&renamed.class).then_some(renamed.class)
    }
}

/// Reports each binding as unsupported whose class is neither deployed nor in `projects`, and removes it. So it fails
/// the deploy, or stays undefined with `--skip-unsupported`.
pub async fn resolve(client: &Client, projects: &mut [Project]) -> Result<()> {
    let mut configs = projects.iter().filter_map(|it| it.wrangler.as_ref());
    let binds_other_worker = configs.any(|config| {
        let mut bindings = config.settings.durable_objects.bindings.iter();
        let mut services = config.settings.services.iter();
        bindings.any(|binding| other_worker(config, binding).is_some())
            || services.any(|binding| services::other_worker(config, binding).is_some())
    });
    if !binds_other_worker {
        return Ok(());
    }
    let deployed: FunctionList = client.get(&["functions"], &[]).await?.parse()?;
    let mut functions = BTreeMap::new();
    for function in deployed.functions {
        let worker = Worker {
            options: function.options,
            renames: Vec::new(),
        };
        functions.insert(function.name, worker);
    }
    for Project { manifest, .. } in projects.iter() {
        let options = KnownOptions::clone(&manifest.spec.options);
        let mut renames = manifest.class_migrations.renamed.clone();
        for migration in &manifest.class_migrations.history {
            renames.extend_from_slice(&migration.renamed);
        }
        functions.insert(manifest.name.to_string(), Worker { options, renames });
    }
    for project in projects {
        resolve_in(client, project, &functions).await;
    }
    Ok(())
}

async fn resolve_in(client: &Client, project: &mut Project, functions: &BTreeMap<String, Worker>) {
    let Some(config) = &mut project.wrangler else {
        return;
    };
    let caller = project.manifest.name.to_string();
    services::warn_of_failing_calls(config, &caller, |name| Some(&functions.get(name)?.options));
    for binding in std::mem::take(&mut config.settings.durable_objects.bindings) {
        if let Some(worker) = other_worker(config, &binding) {
            let name = &binding.name;
            let class = &binding.class_name;
            let target = functions.get(&worker);
            let options = target.map(|it| &it.options);
            let Some(options) = options.filter(|it| it.durable_objects.contains(class)) else {
                let new_name = match target {
                    Some(target) => target.new_name(client, &worker, class).await,
                    None => None,
                };
                let advice = match new_name {
                    Some(new_name) => format!(
                        "the class {class} of {worker} was renamed to {new_name}; set `class_name` to that"
                    ),
                    None => format!(
                        "the namespace has no Worker {worker} with the class {class}; deploy that Worker first"
                    ),
                };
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
