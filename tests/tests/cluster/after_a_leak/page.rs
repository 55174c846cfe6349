//! Runs the commands of "After a leak" as the page spells them.

use orama_tests::cli::CliOutput;
use orama_tests::{Node, Orama};
use serde_json::Value;

const PAGE: &str = include_str!("../../../../docs/operations/after-a-leak.md");

/// The CLI of an operator.
pub fn cli(node: &Node, token: &str) -> Orama {
    Orama::new()
        .env("ORAMA_API_URL", node.url())
        .env("ORAMA_ADMIN_TOKEN", token)
}

#[track_caller]
pub fn assert_has(text: &str) {
    assert!(PAGE.contains(text), "the page lacks {text:?}");
}

/// A line of the page, as the arguments of `orama`.
pub struct Step(Vec<String>);

impl Step {
    #[track_caller]
    pub fn new(line: &str) -> Self {
        assert_has(&format!("\n{line}\n"));
        Self(line.split(' ').skip(1).map(str::to_owned).collect())
    }

    /// Fills in a placeholder.
    #[track_caller]
    pub fn with(mut self, placeholder: &str, value: &str) -> Self {
        let word = self.0.iter_mut().find(|word| *word == placeholder);
        *word.expect("a placeholder of the command") = value.to_owned();
        self
    }

    /// Skips the confirmation prompt, which needs a terminal.
    pub fn confirmed(mut self) -> Self {
        self.0.push("--force".into());
        self
    }

    fn args(&self) -> Vec<&str> {
        self.0.iter().map(String::as_str).collect()
    }

    pub async fn run(&self, orama: &Orama) -> CliOutput {
        orama.run(&self.args()).await
    }

    pub async fn ok(&self, orama: &Orama) -> String {
        orama.ok(&self.args()).await
    }

    pub async fn json(&self, orama: &Orama) -> Value {
        orama.json(&self.args()).await
    }

    /// Runs a command with `<FILE`, where the file has this text.
    pub async fn ok_with_input(mut self, orama: &Orama, input: &str) {
        let redirection = self.0.iter().position(|word| word.starts_with('<'));
        let redirection = self.0.remove(redirection.expect("a redirection"));
        let file = orama.home().join(&redirection[1..]);
        std::fs::write(&file, format!("{input}\n")).unwrap();
        let mut command = orama.command(orama.home(), &self.args());
        command.stdin(std::fs::File::open(file).unwrap());
        let output = command.output().await.unwrap();
        assert!(output.status.success(), "{output:?}");
    }
}
