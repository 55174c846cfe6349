//! `orama function deploy`: uploads the module, after a build if necessary.

use std::convert::Infallible;
use std::fs::{self, Metadata};
use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::stream;
use orama_proto::api::{DeployMetadata, DeployResponse, LateNode};
use orama_proto::function::FunctionInfo;
use orama_proto::manifest::Manifest;
use reqwest::Body;
use reqwest::multipart::{Form, Part};

use super::super::App;
use super::super::args::DeployArgs;
use super::super::client::{Client, Response};
use super::super::error::{ApiFailure, CliError, Result};
use super::super::interrupt::Interrupt;
use super::super::output::{printable, seconds};
use super::advice;
use super::build::{BuildLock, BuildRecord, MARK, build, external_sources, warn_of_sockets};
use super::class_changes;
use super::project::{Freshness, Project, WASM, read_wasm};
use super::static_assets;
use super::toolchain::{Finder, Tool};
use super::urls;
use super::wrangler::source_build::{Builder, COPY_TIME, SourceBuild};
use super::wrangler::{self, class_bindings, d1, findings};

/// Enough for uploading and compiling the largest module on a slow machine.
pub(super) const DEPLOY_TIMEOUT: Duration = Duration::from_secs(600);
/// The number of attempts while other deploys are running. The gateway queues each attempt for 30 seconds, so this is
/// ten minutes in total. Other errors are reported at once.
const ATTEMPTS_MAX: usize = 20;
/// A longer `Retry-After` means that the gateway is not merely busy.
const RETRY_AFTER_MAX_SECS: u16 = 60;
/// The module is sent in chunks of this size.
const CHUNK_BYTES: usize = 64 * 1024;

pub async fn run(app: &mut App, args: &DeployArgs, interrupt: &mut Interrupt) -> Result<()> {
    let target = app.target()?;
    let environment = target.environment.as_deref();
    let mut project = Project::open_for_gateway(&args.dir, environment)?;
    project.reject_unnamed(&target)?;
    if let Some(sources) = SourceBuild::of(&project.dir, environment).filter(|_| !args.no_build) {
        reject_stale_output(&sources)?;
    }
    if args.release.canary.is_some() {
        return super::deploy_all::publish(app, &mut [project], args, None, interrupt).await;
    }
    let token = target.require_credential()?;
    let client = target.client(Some(token))?;
    let prepare = async {
        prepare_classes(&client, std::slice::from_mut(&mut project), args).await?;
        prepare_module(app, &client, &project, args).await
    };
    let wasm = tokio::select! {
        biased;
        () = interrupt.next() => return Err(interrupted_before_publish()),
        wasm = prepare => wasm?,
    };
    d1::check_single(&client, std::slice::from_ref(&project)).await?;
    tokio::select! {
        () = interrupt.next() => return Err(interrupted_before_publish()),
        () = wrangler::open_next::prepare_caches(&client, &project, &mut app.out) => {}
    }
    let (response, interrupted) =
        upload_with_retries(app, &client, &mut project, wasm, args.if_version, interrupt).await?;
    if app.out.json() {
        app.out.raw(&response.body)?;
    }
    let deployed: DeployResponse = response.parse()?;
    if !app.out.json() {
        if let Some(stage) = &project.manifest.stage {
            let namespace = &deployed.function.namespace;
            app.out.progress(format_args!(
                "The settings of stage {stage} are deployed in namespace {namespace}"
            ));
        }
        let is_static = static_assets::is_static_only(&project);
        print_deployed(app, &client.url(), &deployed.function, is_static)?;
        report_rollout(app, &deployed)?;
    }
    if interrupted {
        let FunctionInfo { name, version, .. } = deployed.function;
        let undo = match deployed.replaces {
            Some(previous) => format!("rollback {name}` goes back to version {previous}"),
            None => format!("delete {name}` removes it"),
        };
        return Err(CliError::Interrupted(format!(
            "interrupted too late: {name} version {version} is published; `{} function {undo}",
            app.orama()
        )));
    }
    Ok(())
}

/// Reports which version the new one replaces, and which nodes do not have it yet.
pub fn report_rollout(app: &mut App, deployed: &DeployResponse) -> Result<()> {
    if let Some(replaced) = deployed.replaces {
        app.out.line(format!("  It replaces version {replaced}."))?;
    }
    class_changes::print(app, &deployed.class_changes)?;
    warn_of_late_nodes(app, &deployed.late_nodes);
    deployed.warnings.iter().for_each(|text| app.out.warn(text));
    Ok(())
}

pub(super) fn reject_stale_output(sources: &SourceBuild) -> Result<()> {
    if matches!(sources.builder, Builder::Script | Builder::Tool(_))
        && let Some(source) = sources.newer_source(COPY_TIME)
    {
        let source = printable(&source.to_string_lossy());
        let build = match sources.builder {
            Builder::Tool(line) => format!("`npx {line}`"),
            _ => "the `build` script".to_owned(),
        };
        return Err(CliError::Failed(format!(
            "{source} is newer than the build output: run {build} first. To deploy the output as it is, \
             run `orama function build`, and deploy with --no-build"
        )));
    }
    Ok(())
}

pub(super) fn warn_of_late_nodes(app: &mut App, nodes: &[LateNode]) {
    for LateNode { name, reason } in nodes {
        app.out.warn(format_args!(
            "node {name} is late: {reason}. Until it is ready, it may run the old version or forward calls \
             to other nodes"
        ));
    }
}

fn print_deployed(
    app: &mut App,
    gateway: &str,
    function: &FunctionInfo,
    is_static: bool,
) -> Result<()> {
    let name = &function.name;
    let orama = app.orama();
    let out = &mut app.out;
    out.line(format!(
        "Deployed {name} version {} ({} bytes)",
        function.version, function.wasm_bytes
    ))?;
    out.line(format!("  CID:     {}", function.wasm_cid))?;
    if let Some(summary) = wrangler::summary(function) {
        out.line(summary)?;
    }
    urls::print(out, function, gateway)?;
    if is_static {
        return Ok(());
    }
    if function.options.has_socket_handlers() {
        return out.line(format!("  Connect: {orama} function connect {name}"));
    }
    let is_web_app = function.options.site || function.pages_cid.is_some();
    if function.is_public
        && !is_web_app
        && let Some(url) = function.invoke_url(gateway)
    {
        out.line(format!("  Anyone:  curl -d '{{}}' {url}"))?;
    }
    out.line(format!(
        "  Invoke:  {orama} function invoke {name} --data '{{}}'"
    ))
}

pub(super) fn interrupted_before_publish() -> CliError {
    CliError::Interrupted("interrupted; nothing was deployed".into())
}

/// The files of a version.
#[derive(Clone)]
struct Files {
    wasm: Bytes,
    assets: Option<Bytes>,
}

/// Retries the upload while the gateway is busy. A busy gateway sends `Retry-After` and has changed nothing.
async fn upload_with_retries(
    app: &mut App,
    client: &Client,
    project: &mut Project,
    wasm: Vec<u8>,
    replaces: Option<u64>,
    interrupt: &mut Interrupt,
) -> Result<(Response, bool)> {
    // Read after the build, which may have generated them.
    let assets = match static_assets::archive(project, &mut app.out)? {
        Some(archive) => tokio::select! {
            () = interrupt.next() => return Err(interrupted_before_publish()),
            upload = static_assets::smallest_upload(client, project.manifest.name.as_str(), archive) => Some(upload),
        },
        None => None,
    };
    let files = Files {
        wasm: wasm.into(),
        assets,
    };
    let mut attempts = 0;
    loop {
        attempts += 1;
        let uploaded = upload(app, client, project, files.clone(), replaces, interrupt).await;
        let name = project.manifest.name.as_str();
        let failure = match advice::on_conflict(client, &[name], uploaded).await {
            Err(CliError::Api(failure)) => failure,
            result => return result,
        };
        if class_changes::can_ask(&failure) {
            class_changes::ask(app, &failure, interrupt).await?;
            class_changes::confirm_all(&mut project.manifest.class_migrations);
            continue;
        }
        let pause = retry_delay(app, failure, attempts)?;
        tokio::select! {
            () = interrupt.next() => return Err(interrupted_before_publish()),
            () = tokio::time::sleep(pause) => {}
        }
    }
}

/// The delay before a deploy is retried.
///
/// # Errors
/// Returns `failure` if it cannot be retried.
pub(super) fn retry_delay(
    app: &mut App,
    mut failure: ApiFailure,
    attempts: usize,
) -> Result<Duration> {
    failure.of_deploy = true;
    let pause = failure
        .retry_after
        .filter(|pause| *pause <= RETRY_AFTER_MAX_SECS);
    let Some(pause) = pause.filter(|_| failure.changed_nothing() && attempts < ATTEMPTS_MAX) else {
        return Err(CliError::Api(failure));
    };
    app.out.progress(format_args!(
        "Waiting for the gateway: {}",
        printable(&failure.message)
    ));
    Ok(Duration::from_secs(pause.into()))
}

/// Sends the form and waits for the response. Also returns whether the user interrupted after the whole form was sent,
/// when the deploy can no longer be cancelled.
async fn upload(
    app: &mut App,
    client: &Client,
    project: &Project,
    files: Files,
    replaces: Option<u64>,
    interrupt: &mut Interrupt,
) -> Result<(Response, bool)> {
    let name = &project.manifest.name;
    app.out.progress(format_args!(
        "Deploying {name} to {} ({} bytes)...",
        client.url(),
        files.wasm.len() + files.assets.as_ref().map_or(0, Bytes::len)
    ));
    let started_at = Instant::now();
    let is_fully_sent = Arc::new(AtomicBool::new(false));
    let form = form(&project.manifest, files, is_fully_sent.clone())?;
    let replaces = replaces.map(|version| version.to_string());
    let query = replaces.as_deref().map(|version| ("if_version", version));
    let query = Vec::from_iter(query.into_iter().chain([urls::QUERY]));
    let response = client.form(&["functions"], &query, form, DEPLOY_TIMEOUT);
    tokio::pin!(response);
    let mut interrupted = false;
    let response = loop {
        tokio::select! {
            response = &mut response => break match response {
                // After an interrupt the deploy is not tried again.
                Err(CliError::Api(failure))
                    if interrupted && failure.retry_after.is_some() && failure.changed_nothing() =>
                {
                    return Err(interrupted_before_publish());
                }
                response => response?,
            },
            () = interrupt.next() => {
                if !is_fully_sent.load(Ordering::Relaxed) {
                    return Err(interrupted_before_publish());
                }
                if interrupted {
                    return Err(CliError::Interrupted(format!(
                        "interrupted twice; `orama function versions {name}` shows whether a version was published"
                    )));
                }
                interrupted = true;
                app.out.progress(
                    "The gateway has the module already. Waiting for its response; interrupt again to exit.",
                );
            }
        }
    };
    app.out.progress(format_args!(
        "  uploaded, compiled and stored in {}",
        seconds(started_at.elapsed())
    ));
    Ok((response, interrupted))
}

/// Applies `--delete-class`, and checks the bindings to classes of other Workers.
pub(super) async fn prepare_classes(
    client: &Client,
    projects: &mut [Project],
    args: &DeployArgs,
) -> Result<()> {
    for project in projects.iter_mut() {
        let migrations = &mut project.manifest.class_migrations;
        migrations.confirm_delete.clone_from(&args.delete_class);
    }
    class_bindings::resolve(client, projects).await
}

/// Returns the module to deploy, building it unless the flags say otherwise or a prebuilt module can be used.
pub(super) async fn prepare_module(
    app: &mut App,
    client: &Client,
    project: &Project,
    args: &DeployArgs,
) -> Result<Vec<u8>> {
    if let Some(config) = &project.wrangler {
        wrangler::bindings::warn_of_shared_stores(config, &mut app.out);
        wrangler::bindings::warn_of_missing_main(config, &mut app.out);
        findings::report(config, args.skip_unsupported, &mut app.out)?;
        wrangler::secrets::check(app, client, project, args.dev).await?;
        wrangler::secrets::warn_of_missing_ai_url(app, client, project).await;
    } else if static_assets::is_static_only(project) {
        return Ok(static_assets::NOT_FOUND_MODULE.to_vec());
    }
    let module = if args.no_build {
        existing_module(app, project)?
    } else {
        current_module(app, client, project, args).await?
    };
    warn_of_sockets(&module, &mut app.out);
    Ok(module)
}

async fn current_module(
    app: &mut App,
    client: &Client,
    project: &Project,
    args: &DeployArgs,
) -> Result<Vec<u8>> {
    let tool = Finder::from_env(app.home.path()).choose(project);
    // Held until the module is read, since another build could delete it.
    let _lock = BuildLock::acquire(project, &mut app.out).await;
    if args.rebuild {
        BuildRecord::for_project(project, app.home.path()).forget();
    } else if is_newer_and_made_by_hand(project, tool.as_ref().ok()).await? {
        app.out.progress(format_args!(
            "{WASM} was made by hand and is newer than its sources: deploying it as it is (--rebuild rebuilds it)"
        ));
        return read_wasm(&project.wasm());
    }
    match tool {
        Ok(tool) => {
            // Reports an invalid API key before a build that may take half a minute.
            client.check_credential().await?;
            let built = build(project, &tool, app.home.path(), &mut app.out).await?;
            app.out.progress(built);
        }
        Err(error @ CliError::Toolchain { .. }) if !args.rebuild => {
            accept_prebuilt(app, project, error)?;
        }
        Err(error) => return Err(error),
    }
    read_wasm(&project.wasm())
}

/// The module for `--no-build`.
fn existing_module(app: &mut App, project: &Project) -> Result<Vec<u8>> {
    if !project.wasm().is_file() {
        return Err(CliError::NotFound(format!(
            "there is no {WASM} in {}; leave out --no-build to build it",
            project.dir.display()
        )));
    }
    // Unreadable sources are ignored: they are not needed.
    if let Ok(Freshness::Older(source)) = project.freshness() {
        app.out.warn(format_args!(
            "{} is newer than {WASM}, which --no-build deploys as it is",
            source.display()
        ));
    }
    let module = read_wasm(&project.wasm())?;
    wrangler::site::check_module(project, &module)?;
    Ok(module)
}

/// Whether the author built the module manually, so that a build would overwrite it. Release 0.1 did not mark its
/// modules, but backdated them to the start of the build, before the file was created.
async fn is_newer_and_made_by_hand(project: &Project, tool: Option<&Tool>) -> Result<bool> {
    let wasm = project.wasm();
    let is_backdated = |file: Metadata| Ok(file.modified()? < file.created()?);
    if fs::metadata(&wasm).and_then(is_backdated).unwrap_or(true)
        || read_wasm(&wasm).map_or(true, |module| module.ends_with(MARK))
        || project.freshness()? != Freshness::Fresh
    {
        return Ok(false);
    }
    let external_paths = match tool {
        Some(tool) => external_sources(project, tool).await,
        None => Vec::new(),
    };
    Ok(project.freshness_against(&external_paths)? == Freshness::Fresh)
}

/// Accepts a module that was built on another machine when there is no compiler on this one.
fn accept_prebuilt(app: &mut App, project: &Project, no_compiler: CliError) -> Result<()> {
    let reason = match project.freshness()? {
        Freshness::Missing => return Err(no_compiler),
        Freshness::Fresh => {
            app.out
                .progress(format_args!("{no_compiler}: deploying {WASM} as it is"));
            return Ok(());
        }
        Freshness::Older(source) => format!("{} is newer than {WASM}", source.display()),
        Freshness::Unknown => format!("too many files to compare with {WASM}"),
    };
    let has_a_builder = !project.go_files()?.is_empty()
        || project.has("Cargo.toml")
        || project.manifest.build.language.is_some();
    if has_a_builder {
        return Err(no_compiler);
    }
    // The project is in another language, which this command cannot build.
    app.out.warn(format_args!(
        "{reason}, and function.yaml has no build.command: deploying {WASM} as it is"
    ));
    Ok(())
}

/// Builds the multipart form: settings, `metadata`, static assets, then the module. `is_fully_sent` is set when the
/// module's last chunk is read.
fn form(manifest: &Manifest, files: Files, is_fully_sent: Arc<AtomicBool>) -> Result<Form> {
    let spec = &manifest.spec;
    let failed =
        |e: &dyn std::fmt::Display| CliError::Failed(format!("cannot build the deploy form: {e}"));
    let mut form = Form::new()
        .text("name", manifest.name.to_string())
        .text("is_public", spec.is_public.to_string())
        .text("memory_limit_mb", spec.memory_limit_mb.to_string())
        .text("timeout_seconds", spec.timeout_seconds.to_string())
        .text("retry_count", spec.retry_count.to_string())
        .text("retry_delay_seconds", spec.retry_delay_seconds.to_string());
    // The settings that have a form field are not repeated in `metadata`.
    let metadata = DeployMetadata {
        name: None,
        is_public: None,
        memory_limit_mb: None,
        timeout_seconds: None,
        retry_count: None,
        retry_delay_seconds: None,
        ..manifest.metadata()
    };
    let text = serde_json::to_string(&metadata).map_err(|e| failed(&e))?;
    if text != "{}" {
        form = form.text("metadata", text);
    }
    let Files { wasm, assets } = files;
    if let Some(assets) = assets {
        form = form.part("pages", Part::stream(assets).file_name("public.tar"));
    }
    let bytes = wasm.len() as u64;
    let chunks = stream::unfold(wasm, move |mut remaining| {
        let chunk = remaining.split_to(remaining.len().min(CHUNK_BYTES));
        is_fully_sent.fetch_or(remaining.is_empty(), Ordering::Relaxed);
        ready((!chunk.is_empty()).then_some((Ok::<_, Infallible>(chunk), remaining)))
    });
    let part = Part::stream_with_length(Body::wrap_stream(chunks), bytes)
        .file_name(WASM)
        .mime_str("application/wasm")
        .map_err(|e| failed(&e))?;
    Ok(form.part("wasm", part))
}
