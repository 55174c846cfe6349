//! Tests of how `orama dev` builds and watches a Wrangler project.

use std::fs::File;
use std::time::{Duration, SystemTime};

use serde_json::json;

use super::config::REDIRECT;
use super::package_json::{PackageJson, package_manager};
use super::source_build::{Builder, SourceBuild, stale_output, watched_paths};
use super::tests::directory;

const PACKAGE: (&str, &str) = ("package.json", r#"{"scripts": {"build": "vite build"}}"#);

#[track_caller]
fn check(settings: &str, files: &[(&str, &str)], expected: &Builder) {
    let config = format!("name = 'a'\n{settings}");
    let dir = directory(&[&[("wrangler.toml", config.as_str()), ("a.js", "")], files].concat());
    let build = SourceBuild::of(dir.path(), None).unwrap();
    assert_eq!(&build.builder, expected);
}

#[test]
fn the_build_script_runs_only_if_the_configuration_names_build_output() {
    let plugin = r#"{"scripts": {"build": "vite build"}, "devDependencies": {"@cloudflare/vite-plugin": "1"}}"#;
    let site = "assets.directory = 'site'";
    let page = ("site/index.html", "");
    check("main = 'a.js'", &[PACKAGE], &Builder::NotNeeded);
    check(site, &[PACKAGE, page], &Builder::NotNeeded);
    check(site, &[PACKAGE], &Builder::Script);
    let next =
        r#"{"scripts": {"build": "next build"}, "dependencies": {"@opennextjs/cloudflare": "1"}}"#;
    check(
        site,
        &[("package.json", next)],
        &Builder::Tool("opennextjs-cloudflare build"),
    );
    check(
        site,
        &[PACKAGE, page, (".gitignore", "/site/")],
        &Builder::Script,
    );
    check(
        "main = './.output/a.js'",
        &[PACKAGE, (".output/a.js", "")],
        &Builder::Script,
    );
    check(
        "main = 'a.js'",
        &[("package.json", plugin)],
        &Builder::Script,
    );
    check(
        "main = 'a.js'",
        &[PACKAGE, (REDIRECT, "{}")],
        &Builder::Script,
    );
    check(
        "main = 'dist/a.js'",
        &[("dist/a.js", "")],
        &Builder::Unknown,
    );
    let command = Builder::Command("make".into());
    check(
        "build.command = 'make'",
        &[PACKAGE, (REDIRECT, "{}")],
        &command,
    );
}

#[test]
fn a_build_script_that_deploys_is_recognised() {
    for (scripts, may_deploy) in [
        (
            json!({"build": "vite build", "deploy": "wrangler deploy"}),
            false,
        ),
        (
            json!({"build": "wrangler types && npm run build", "//": []}),
            false,
        ),
        (json!({"build": "vite build&&wrangler deploy"}), true),
        (
            json!({"build": "vite build", "postbuild": "~/bin/orama db migrate"}),
            true,
        ),
        (
            json!({"build": "run-s build:*", "build:ship": "wrangler versions upload"}),
            true,
        ),
    ] {
        let dir = directory(&[("package.json", &json!({"scripts": scripts}).to_string())]);
        let package = PackageJson::read(dir.path());
        assert_eq!(package.build_may_deploy(), may_deploy, "{scripts}");
    }
}

#[test]
fn the_nearest_declaration_or_lockfile_chooses_the_package_manager() {
    let dir = directory(&[
        ("pnpm-lock.yaml", ""),
        ("a/package.json", "{}"),
        ("b/package.json", r#"{"packageManager": "yarn@4.1.0"}"#),
        ("b/package-lock.json", ""),
    ]);
    assert_eq!(package_manager(&dir.path().join("a")), "pnpm");
    assert_eq!(package_manager(&dir.path().join("b")), "yarn");
}

#[test]
fn sources_are_watched_and_output_is_not() {
    let config = "name = 'a'\nassets.directory = 'web/dist/client'";
    let dir = directory(&[("wrangler.toml", config), PACKAGE]);
    let paths = watched_paths(dir.path());
    let expected = ["", ".dev.vars", ".dev.vars.local"].map(|name| dir.path().join(name));
    assert_eq!(paths.roots, expected);
    assert!(paths.skipped.contains(&dir.path().join("web/dist")));

    let config = format!("{config}\nbuild.watch_dir = ['app', 'lib']");
    let dir = directory(&[("wrangler.toml", &config), PACKAGE]);
    let expected = ["app", "lib"].map(|name| dir.path().join(name));
    assert_eq!(watched_paths(dir.path()).roots[..2], expected);
}

#[test]
fn output_is_stale_if_a_source_of_the_build_is_newer() {
    let config = "name = 'a'\nmain = 'worker/a.js'\nassets.directory = 'dist'";
    let files = ["worker/a.js", "src/App.vue", "dist/index.html", "README.md"];
    let dir = directory(
        &[
            &files.map(|name| (name, ""))[..],
            &[("wrangler.toml", config)],
        ]
        .concat(),
    );
    let save = |name: &str, seconds: u64| {
        let file = File::open(dir.path().join(name)).unwrap();
        file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds))
            .unwrap();
    };
    save("src/App.vue", 1);
    save("dist/index.html", 2);
    assert_eq!(stale_output(dir.path()), None);
    save("src/App.vue", 3);
    let text = stale_output(dir.path()).unwrap();
    assert!(
        text.contains("App.vue is newer") && text.contains("`build.command`"),
        "{text}"
    );
}

#[test]
fn generated_output_is_stale_whichever_sections_the_project_has() {
    let generated = r#"{"name": "a", "main": "a.js", "definedEnvironments": ["local"]}"#;
    let dir = directory(&[
        (
            "wrangler.toml",
            "name = 'a'\nmain = 'src/a.js'\n[env.local]",
        ),
        (REDIRECT, r#"{"configPath": "../../dist/w.json"}"#),
        ("dist/w.json", generated),
        ("src/a.js", ""),
        PACKAGE,
    ]);
    let source = dir.path().join("src/a.js");
    let later = SystemTime::now() + Duration::from_secs(100);
    File::open(&source).unwrap().set_modified(later).unwrap();
    let build = SourceBuild::of(dir.path(), None).unwrap();
    assert_eq!(build.newer_source(Duration::ZERO), Some(source));
    let error = crate::function::deploy::reject_stale_output(&build).unwrap_err();
    assert!(error.to_string().contains("a.js is newer"), "{error}");
}
