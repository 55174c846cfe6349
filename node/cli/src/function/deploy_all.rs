//! `orama deploy`: applies a directory's migrations, then deploys all its functions atomically.

use std::path::Path;

use bytes::Bytes;
use orama_proto::ContentId;
use orama_proto::api::sites::PagesStored;
use orama_proto::api::{
    FunctionList, ModuleStored, NewVersion, Publication, PublishTogetherRequest,
    PublishTogetherResponse,
};
use orama_proto::function::FunctionInfo;
use orama_proto::manifest::FILE_NAME;
use reqwest::Method;
use reqwest::header::CONTENT_TYPE;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::advice;
use super::build::on_save;
use super::canary;
use super::class_changes;
use super::deploy::{
    DEPLOY_TIMEOUT, interrupted_before_publish, prepare_classes, prepare_module,
    reject_stale_output, retry_delay, warn_of_late_nodes,
};
use super::discovery;
use super::project::Project;
use super::static_assets;
use super::urls;
use super::wrangler::source_build::SourceBuild;
use super::wrangler::{self, d1};
use crate::App;
use crate::args::{DeployAllArgs, DeployArgs};
use crate::client::{Client, Response};
use crate::db::migrate::{MigrateOptions, first_pending, migrate};
use crate::error::{CliError, Result};
use crate::interrupt::Interrupt;
use crate::secrets::dev_vars;

pub(super) const MIGRATIONS: &str = "migrations";
/// The upload paths and media types of modules and of static assets.
const MODULE: (&str, &str) = ("modules", "application/wasm");
const ASSETS: (&str, &str) = ("pages", "application/x-tar");

pub async fn run(app: &mut App, args: &DeployAllArgs, interrupt: &mut Interrupt) -> Result<()> {
    let target = app.target()?;
    let environment = target.environment.as_deref();
    tokio::select! {
        biased;
        () = interrupt.next() => return Err(interrupted_before_publish()),
        built = build_sources(app, args, environment) => built?,
    }
    let mut projects = projects(app, args, environment)?;
    for project in projects.iter().filter(|_| !args.dev) {
        project.reject_unnamed(&target)?;
    }
    for project in projects
        .iter_mut()
        .filter(|it| args.dev && it.wrangler.is_some())
    {
        // It has just run.
        project.manifest.build.command = None;
    }
    let migrations = MigrateOptions {
        dry_run: false,
        is_dev: args.dev,
        allow_data_loss: args.allow_data_loss,
        allow_trigger_loss: args.allow_trigger_loss,
    };
    let args = DeployArgs {
        dir: args.dir.clone(),
        no_build: args.no_build,
        skip_unsupported: args.skip_unsupported,
        rebuild: false,
        if_version: None,
        delete_class: args.delete_class.clone(),
        dev: args.dev,
        release: args.release,
    };
    publish(app, &mut projects, &args, Some(migrations), interrupt).await
}

/// Runs the builds of Wrangler projects for `orama dev`. Any other deploy rejects stale output.
async fn build_sources(
    app: &mut App,
    args: &DeployAllArgs,
    environment: Option<&str>,
) -> Result<()> {
    for dir in discovery::project_dirs(&args.dir)? {
        let Some(build) = SourceBuild::of(&dir, environment) else {
            continue;
        };
        if args.dev {
            on_save::run(&build, &mut app.out).await?;
        } else if !args.no_build {
            reject_stale_output(&build)?;
        }
    }
    Ok(())
}

/// Builds the projects and publishes those that changed.
pub(super) async fn publish(
    app: &mut App,
    projects: &mut [Project],
    args: &DeployArgs,
    migrations: Option<MigrateOptions>,
    interrupt: &mut Interrupt,
) -> Result<()> {
    if args.release.watch.is_some() && matches!(args.release.canary, Some(0 | 100)) {
        let problem = "--watch needs traffic on both versions: set --canary between 1 and 99";
        return Err(CliError::Usage(problem.into()));
    }
    wrangler::queues::check_single_consumers(projects)?;
    let target = app.target()?;
    let token = target.require_credential()?;
    let client = target.client(Some(token))?;
    let workers = projects.iter().filter(|it| it.wrangler.is_some());
    let dirs = Vec::from_iter(workers.map(|it| it.dir.as_path()));
    if args.dev && !dirs.is_empty() {
        dev_vars::load(app, &client, &dirs).await?;
    }
    let mut request = tokio::select! {
        biased;
        () = interrupt.next() => return Err(interrupted_before_publish()),
        request = build_and_upload(app, &client, projects, args) => request?,
    };
    let projects = &*projects;
    // Migrations run after all builds, so that a compile error leaves the database unchanged.
    d1::check_single(&client, projects).await?;
    let source = match (projects, wrangler::is_project(&args.dir)) {
        _ if migrations.is_none() => None,
        ([project], true) if project.wrangler.is_some() => d1::migrations(project)?,
        _ => {
            let dir = args.dir.join(MIGRATIONS);
            reject_other_migrations(app, &client, projects, &dir).await?;
            Some(d1::migrations_in(dir, projects)?)
        }
    };
    let migrated = match source.filter(|it| it.dir.is_dir()).zip(migrations) {
        None => Vec::new(),
        Some((source, options)) => {
            // Migrations cannot be undone, and only the node knows whether it would accept the deploy.
            request.dry_run = true;
            send_confirmed(app, &client, &mut request, interrupt).await?;
            request.dry_run = false;
            migrate(app, &client, source, options).await?.names
        }
    };
    for project in projects {
        tokio::select! {
            () = interrupt.next() => return Err(interrupted_before_publish()),
            () = wrangler::open_next::prepare_caches(&client, project, &mut app.out) => {}
        }
    }
    let response = send_confirmed(app, &client, &mut request, interrupt).await;
    let response = response.map_err(|error| match migrated.len() {
        0 => error,
        count => error.and(format_args!("{count} migration(s) stay applied")),
    })?;
    let mut deployment: PublishTogetherResponse = response.parse()?;
    let published = &mut deployment.published;
    if let Some(duration) = args.release.watch.filter(|_| !published.is_empty()) {
        canary::watch::run(app, &client, published, duration, interrupt).await?;
    }
    if app.out.json() {
        return app.out.value(&json!({
            "migrations": migrated,
            "published": deployment.published,
            "unchanged": deployment.unchanged,
            "ready_nodes": deployment.ready_nodes,
            "late_nodes": deployment.late_nodes,
            "warnings": deployment.warnings,
            "class_changes": deployment.class_changes,
        }));
    }
    for NewVersion { function, replaces } in &deployment.published {
        let FunctionInfo { name, version, .. } = function;
        app.out.line(match (canary::summary(function), replaces) {
            (Some(summary), _) => summary,
            (None, Some(previous)) => {
                format!("Deployed {name} version {version} in place of version {previous}")
            }
            (None, None) => format!("Deployed {name} version {version}"),
        })?;
        wrangler::summary(function).map_or(Ok(()), |summary| app.out.line(summary))?;
        urls::print(&mut app.out, function, &client.url())?;
    }
    for function in &deployment.unchanged {
        let FunctionInfo { name, version, .. } = function;
        app.out
            .line(format!("Unchanged: {name} version {version}"))?;
        urls::print(&mut app.out, function, &client.url())?;
    }
    class_changes::print(app, &deployment.class_changes)?;
    warn_of_late_nodes(app, &deployment.late_nodes);
    for text in &deployment.warnings {
        app.out.warn(text);
    }
    Ok(())
}

/// Like [`send`]. If the deploy would delete Durable Objects, asks the user and adds the confirmation to `request`.
async fn send_confirmed(
    app: &mut App,
    client: &Client,
    request: &mut PublishTogetherRequest,
    interrupt: &mut Interrupt,
) -> Result<Response> {
    let failure = match send(client, request).await {
        Err(CliError::Api(failure)) if class_changes::can_ask(&failure) => failure,
        result => return result,
    };
    class_changes::ask(app, &failure, interrupt).await?;
    for function in &mut request.functions {
        if let Some(migrations) = &mut function.metadata.class_migrations {
            class_changes::confirm_all(migrations);
        }
    }
    send(client, request).await
}

async fn send(client: &Client, request: &PublishTogetherRequest) -> Result<Response> {
    let post = client.build_request(Method::POST, &["deployments"], &[urls::QUERY])?;
    let mut result = client
        .send(post.timeout(DEPLOY_TIMEOUT).json(request))
        .await;
    if let Err(CliError::Api(failure)) = &mut result {
        failure.of_deploy = true;
    }
    let functions = request.functions.iter();
    let names = Vec::from_iter(functions.filter_map(|function| function.metadata.name.as_deref()));
    advice::on_conflict(client, &names, result).await
}

/// Fails if a project has pending migrations of its own. A namespace has one database, so its migrations must be in one
/// directory to have a defined order.
async fn reject_other_migrations(
    app: &mut App,
    client: &Client,
    projects: &[Project],
    applied_dir: &Path,
) -> Result<()> {
    for project in projects {
        let dir = project.dir.join(MIGRATIONS);
        if !dir.is_dir() || dir.canonicalize().ok() == applied_dir.canonicalize().ok() {
            continue;
        }
        let source = d1::migrations_in(dir.clone(), std::slice::from_ref(project))?;
        if let Some(name) = first_pending(app, client, source).await? {
            let dir = dir.display();
            return Err(CliError::Failed(format!(
                "{name} in {dir} is pending, and a deploy applies only {}. Move the migrations there, or first run \
                 `{} db migrate {dir}`; nothing was changed",
                applied_dir.display(),
                app.orama()
            )));
        }
    }
    Ok(())
}

/// Builds all functions, and uploads the modules and static assets that the gateway does not have.
async fn build_and_upload(
    app: &mut App,
    client: &Client,
    projects: &mut [Project],
    args: &DeployArgs,
) -> Result<PublishTogetherRequest> {
    client.check_credential().await?;
    prepare_classes(client, projects, args).await?;
    // Listed before building, so that a concurrent deploy is detected instead of overwritten.
    let list: FunctionList = client.get(&["functions"], &[]).await?.parse()?;
    let mut functions = Vec::with_capacity(projects.len());
    for project in projects.iter() {
        let name = project.manifest.name.as_str();
        let wasm = prepare_module(app, client, project, args).await?;
        let wasm_cid = ContentId::of(&wasm).to_string();
        let newest = list.functions.iter().rfind(|info| info.name == name);
        let proof = if newest.is_some_and(|newest| newest.wasm_cid == wasm_cid) {
            None
        } else {
            let stored: ModuleStored = store(app, client, name, MODULE, wasm.into()).await?;
            Some(stored.proof)
        };
        let mut pages = None;
        if let Some(archive) = static_assets::archive(project, &mut app.out)? {
            let cid = ContentId::of(&archive).to_string();
            let is_stored = newest.is_some_and(|newest| newest.pages_cid.as_ref() == Some(&cid));
            pages = Some(if is_stored {
                PagesStored { cid, proof: None }
            } else {
                let label = format!("the static assets of {name}");
                let upload = static_assets::smallest_upload(client, name, archive).await;
                store(app, client, &label, ASSETS, upload).await?
            });
        }
        let version = newest.map_or(0, |newest| newest.version);
        functions.push(Publication {
            metadata: project.manifest.metadata(),
            wasm_cid,
            proof,
            pages,
            if_version: args.if_version.or(Some(version)),
            canary: args.release.canary,
        });
    }
    Ok(PublishTogetherRequest {
        functions,
        dry_run: false,
    })
}

async fn store<T: DeserializeOwned>(
    app: &mut App,
    client: &Client,
    name: &str,
    (path, kind): (&str, &str),
    content: Bytes,
) -> Result<T> {
    app.out.progress(format_args!(
        "Storing and compiling {name} ({} bytes) at {}...",
        content.len(),
        client.url()
    ));
    let mut attempts = 0;
    loop {
        attempts += 1;
        let request = client
            .build_request(Method::POST, &[path], &[])?
            .header(CONTENT_TYPE, kind)
            .timeout(DEPLOY_TIMEOUT)
            .body(content.clone());
        match client.send(request).await {
            Err(CliError::Api(failure)) => {
                let pause = retry_delay(app, failure, attempts)?;
                tokio::time::sleep(pause).await;
            }
            response => return response?.parse(),
        }
    }
}

/// The projects in a directory, in the order of their paths.
fn projects(
    app: &mut App,
    args: &DeployAllArgs,
    environment: Option<&str>,
) -> Result<Vec<Project>> {
    let dir = args.dir.as_path();
    let found = discovery::project_dirs(dir)?;
    if let Some(warning) = discovery::left_out_warning(dir, &found) {
        app.out.warn(warning);
    }
    if found.is_empty() {
        let message = format!(
            "there is no {FILE_NAME} in {}; {}",
            dir.display(),
            wrangler::advice(dir)
        );
        return Err(CliError::NotFound(message));
    }
    let mut projects: Vec<Project> = Vec::with_capacity(found.len());
    for dir in found {
        // `orama dev` names its own node by URL if it could not register an environment.
        let project = if args.dev {
            Project::open(&dir, environment)
        } else {
            Project::open_for_gateway(&dir, environment)
        };
        let project = project.map_err(|error| error.at(dir.display().to_string()))?;
        let name = &project.manifest.name;
        if let Some(other) = projects.iter().find(|other| other.manifest.name == *name) {
            return Err(CliError::Failed(format!(
                "{} and {} are both named {name}; nothing was changed",
                other.dir.display(),
                dir.display()
            )));
        }
        projects.push(project);
    }
    Ok(projects)
}
