//! The web console in a browser, operated by its labels as a user would.

use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::time::Instant;

use serde_json::{Value, json};

use crate::PATIENCE;
use crate::browser::{Browser, POLL_INTERVAL, Tab};
use crate::{Node, NodeBuilder};

const AXE: &str = "../.build/npm/node_modules/axe-core/axe.min.js";
/// `preload` is off: it fetches the style sheets again, and only experimental rules need it.
const RUN_AXE: &str = "axe.run({ preload: false, resultTypes: ['violations'] }).then(({ violations }) => \
    violations.flatMap(({ id, nodes }) => \
    nodes.map(node => `${id}: ${node.html.slice(0, 200)} ${node.failureSummary}`)))";
/// Selects the last open dialog, or else the document. An open dialog makes the rest of the page inert.
const ACTIVE: &str = "([...document.querySelectorAll('dialog[open]')].at(-1) ?? document)";

/// The settings of a node that serves the console.
pub fn node() -> NodeBuilder {
    Node::builder().env("ORAMA_CONSOLE_ADDR", "127.0.0.1:0")
}

/// A browser tab with the console.
pub struct Console {
    tab: Tab,
    origin: String,
    allowed_errors: Vec<String>,
    _browser: Browser,
}

impl Console {
    /// Opens the sign-in page of a node from [`node`].
    pub async fn start(node: &Node) -> Self {
        Self::open(&format!("{}/console/", node.console_url().await)).await
    }

    /// Opens a URL of a console.
    pub async fn open(url: &str) -> Self {
        let browser = Browser::start().await;
        let (origin, _) = url.split_once("/console/").expect("a URL of the console");
        let mut console = Self {
            tab: browser.open("about:blank").await,
            origin: origin.to_owned(),
            allowed_errors: Vec::new(),
            _browser: browser,
        };
        console.watch_errors().await;
        console.resize(1440).await;
        console.go(url).await;
        console.settled().await;
        console
    }

    /// Sets the width of the window.
    pub async fn resize(&mut self, width: u32) {
        let size = json!({"width": width, "height": 900, "deviceScaleFactor": 1, "mobile": false});
        self.command("Emulation.setDeviceMetricsOverride", size)
            .await;
    }

    /// Waits until the page and all its parts have loaded.
    pub async fn settled(&mut self) {
        let is_loaded =
            "!!document.querySelector('h1') && !document.querySelector('[aria-busy=true]')";
        self.until(is_loaded, json!(true)).await;
    }

    /// Follows a link to a path below `/console/`, such as `logs?status=failed`.
    pub async fn visit(&mut self, path: &str) {
        let href = json!(format!("{}/console/{path}", self.origin));
        let follow = format!(
            "{{ const a = document.createElement('a'); a.href = {href}; \
             document.body.append(a); a.click(); a.remove(); true }}"
        );
        self.until(&follow, json!(true)).await;
        self.settled().await;
    }

    /// Signs in with an API key or the admin token. A tab can be signed in with both at once.
    pub async fn sign_in(&mut self, credential: &str) {
        let is_on_sign_in_page = "!!document.querySelector('main.sign-in')";
        if self.value(is_on_sign_in_page).await != json!(true) {
            self.visit("sign-in").await;
        }
        self.enter("credential", credential).await;
        self.press("Sign in").await;
        self.until(is_on_sign_in_page, json!(false)).await;
        self.settled().await;
    }

    /// Waits until the page shows a text.
    pub async fn sees(&mut self, text: &str) {
        self.shows(text, true).await;
    }

    /// Waits until the page does not show a text.
    pub async fn lacks(&mut self, text: &str) {
        self.settled().await;
        self.shows(text, false).await;
    }

    async fn shows(&mut self, text: &str, expected: bool) {
        let has_text = format!("document.body.innerText.includes({})", json!(text));
        self.until(&has_text, json!(expected)).await;
    }

    /// Clicks the first visible button or link with this label or text. Searches the main content before the sidebar.
    pub async fn press(&mut self, label: &str) {
        let press = format!(
            "{{ const all = within => [...{ACTIVE}.querySelectorAll(`${{within}} :is(a, button, summary, label)`)]; \
             const found = [...all('main'), ...all('')].find(one => one.checkVisibility() && !one.disabled \
             && !one.ariaDisabled && [one.ariaLabel, one.innerText.trim()].includes({})); \
             found?.click(); !!found && true }}",
            json!(label)
        );
        self.until("!document.querySelector('#app[aria-busy]')", json!(true))
            .await;
        self.until(&press, json!(true)).await;
    }

    /// Focuses the field with this `name`, and replaces its value.
    pub async fn enter(&mut self, name: &str, text: &str) {
        let enter = format!(
            "{{ const field = {ACTIVE}.querySelector({}); field.focus(); field.value = {}; \
             ['input', 'change'].every(type => field.dispatchEvent(new Event(type, {{ bubbles: true }}))) }}",
            json!(format!("[name={}]", json!(name))),
            json!(text)
        );
        self.until(&enter, json!(true)).await;
    }

    /// Presses `Enter`, `Escape` or `Tab`.
    pub async fn key(&mut self, key: &str, control: bool) {
        let (code, text) = match key {
            "Enter" => (13, if control { "" } else { "\r" }),
            "Escape" => (27, ""),
            "Tab" => (9, ""),
            _ => panic!("unknown key {key}"),
        };
        for kind in ["keyDown", "keyUp"] {
            let event = json!({
                "type": kind, "key": key, "text": text,
                "windowsVirtualKeyCode": code, "modifiers": u8::from(control) * 2,
            });
            self.command("Input.dispatchKeyEvent", event).await;
        }
    }

    /// Presses a button, and returns the file that it downloads.
    pub async fn download(&mut self, label: &str) -> Vec<u8> {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let allow = json!({"behavior": "allow", "downloadPath": folder.path()});
        self.command("Browser.setDownloadBehavior", allow).await;
        self.press(label).await;
        let began = Instant::now();
        loop {
            let files = std::fs::read_dir(folder.path()).expect("the downloads");
            let names: Vec<_> = files.flatten().map(|file| file.file_name()).collect();
            // A download in progress has a temporary name.
            if let [name] = &names[..]
                && let Some(name) = name.to_str()
                && !name.starts_with('.')
                && !name.ends_with(".crdownload")
            {
                return std::fs::read(folder.path().join(name)).expect("the download");
            }
            assert!(began.elapsed() < PATIENCE, "{label} downloads nothing");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Allows browser errors that contain this text. Chromium logs every failed request, with its status and URL.
    pub fn expect_error(&mut self, text: &str) {
        self.allowed_errors.push(text.to_owned());
    }

    /// The violations that axe-core finds, horizontal overflow, and the unexpected errors since the last call.
    pub async fn problems(&mut self) -> Vec<String> {
        self.settled().await;
        if self.value("typeof axe").await != "object" {
            let axe = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(AXE))
                .expect("axe-core is missing; scripts/install-test-tools.sh installs it");
            self.value(&format!("{axe}; null")).await;
        }
        let run = json!({"expression": RUN_AXE, "returnByValue": true, "awaitPromise": true});
        let result: Value = self.command("Runtime.evaluate", run).await;
        let mut problems: Vec<String> = serde_json::from_value(result["result"]["value"].clone())
            .unwrap_or_else(|_| panic!("axe-core failed: {result}"));
        let overflows = "document.documentElement.scrollWidth > innerWidth";
        if self.value(overflows).await == json!(true) {
            problems.push("the page is wider than the window".into());
        }
        let errors = self.take_errors().into_iter();
        problems.extend(
            errors.filter(|error| !self.allowed_errors.iter().any(|text| error.contains(text))),
        );
        problems
    }

    /// Fails if there are [`Self::problems`].
    pub async fn check(&mut self) {
        let problems = self.problems().await;
        let url = self.value("location.href").await;
        assert!(problems.is_empty(), "{url}: {problems:#?}");
    }
}

impl Deref for Console {
    type Target = Tab;
    fn deref(&self) -> &Tab {
        &self.tab
    }
}

impl DerefMut for Console {
    fn deref_mut(&mut self) -> &mut Tab {
        &mut self.tab
    }
}
