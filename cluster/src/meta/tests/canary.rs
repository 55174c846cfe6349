//! Compares generated histories of canary releases with a model.

use std::collections::BTreeMap;

use orama_proto::command::{MetaCommand, MetaResponse};
use orama_proto::function::CanaryState::{self, Aborted, Promoted, Running};
use orama_proto::function::{Canary, FunctionOptions, FunctionStatus, Origin};
use orama_proto::{Timestamp, limits};
use orama_raft::Machine;
use proptest::prelude::*;

use super::super::machine::MetaMachine;
use super::super::random_commands::deploy;
use super::commands::{apply, pairs};
use super::{create, func, ns};

#[derive(Debug, Clone, Copy)]
enum Step {
    Deploy,
    Start,
    Update(u64, CanaryState),
    Rollback(u64),
    Delete(Option<u64>),
    Enable(bool),
}

fn options(state: Option<CanaryState>) -> String {
    let canary = state.map(|state| Canary {
        state,
        percent: 10,
        ended_at: (state != Running).then_some(Timestamp(1)),
    });
    let origin = Origin {
        canary,
        ..Origin::default()
    };
    FunctionOptions::default()
        .with_origin(&origin)
        .text()
        .to_owned()
}

fn command(step: Step) -> MetaCommand {
    let namespace = ns("acme");
    let name = func("f");
    let with = |deploy, state| MetaCommand::DeployFunctionWith {
        deploy: Box::new(deploy),
        options: options(state),
        triggers: None,
    };
    match step {
        Step::Deploy => deploy(&namespace, &name, 1),
        Step::Start => with(deploy(&namespace, &name, 2), Some(Running)),
        Step::Update(version, state) => {
            MetaCommand::UpdateCanary(orama_proto::command::CanaryUpdate {
                namespace,
                name,
                version,
                options: options(Some(state)),
                triggers: None,
            })
        }
        Step::Rollback(to) => with(
            MetaCommand::RollbackFunction {
                namespace,
                name,
                to,
                created_by: String::new(),
            },
            None,
        ),
        Step::Delete(version) => MetaCommand::DeleteFunction {
            namespace,
            name,
            version,
        },
        Step::Enable(enabled) => MetaCommand::SetFunctionEnabled {
            namespace,
            name,
            enabled,
        },
    }
}

#[derive(Default)]
struct Model {
    newest: u64,
    released: Vec<u64>,
    canary: Option<u64>,
    ended: BTreeMap<u64, CanaryState>,
    invocable: Vec<u64>,
}

impl Model {
    /// Returns whether the step is accepted.
    fn apply(&mut self, step: Step) -> bool {
        let stable = self.released.last().copied();
        match step {
            Step::Deploy | Step::Start | Step::Rollback(_) if self.canary.is_some() => {
                return false;
            }
            Step::Rollback(to) if !self.released.contains(&to) => return false,
            Step::Start if !stable.is_some_and(|it| self.invocable.contains(&it)) => return false,
            Step::Deploy | Step::Start | Step::Rollback(_) => {
                self.newest += 1;
                self.invocable.push(self.newest);
                match step {
                    Step::Start => self.canary = Some(self.newest),
                    _ => self.released.push(self.newest),
                }
            }
            _ if stable.is_none() => return false,
            Step::Update(version, state) if self.canary != Some(version) => {
                return self.ended.get(&version) == Some(&state);
            }
            Step::Update(_, Running) => {}
            Step::Update(version, state) => {
                self.canary = None;
                self.ended.insert(version, state);
                match state {
                    Promoted => self.released.push(version),
                    _ => self.invocable.retain(|it| *it != version),
                }
            }
            Step::Delete(version) if version == stable && self.canary.is_some() => return false,
            Step::Delete(Some(version)) if self.released != [version] => {
                let was_canary = self.canary.take_if(|it| *it == version).is_some();
                let existed =
                    self.ended.remove(&version).is_some() || self.released.contains(&version);
                self.released.retain(|it| *it != version);
                self.invocable.retain(|it| *it != version);
                return was_canary || existed;
            }
            Step::Delete(_) => {
                *self = Self {
                    newest: self.newest,
                    ..Self::default()
                }
            }
            Step::Enable(true) => {
                self.invocable = self.released.iter().copied().chain(self.canary).collect();
            }
            Step::Enable(false) => self.invocable.clear(),
        }
        true
    }

    fn assert_equals(&self, machine: &MetaMachine) {
        let catalog = machine.catalog.read();
        let Some(function) = catalog.namespaces[&ns("acme")].functions.get(&func("f")) else {
            return assert_eq!(self.newest, 0);
        };
        assert_eq!(function.versions.is_empty(), self.released.is_empty());
        assert_eq!(function.canary().map(|it| it.version), self.canary);
        assert_eq!(
            function.latest().map(|it| &it.version),
            self.released.last()
        );
        let serving = self.released.iter().rfind(|it| self.invocable.contains(it));
        assert_eq!(function.latest_active().map(|it| &it.version), serving);
        let active = function
            .versions
            .values()
            .filter(|it| it.status == FunctionStatus::Active);
        assert_eq!(Vec::from_iter(active.map(|it| it.version)), self.invocable);
    }
}

proptest! {
    #[test]
    fn canaries_match_the_model(draws in prop::collection::vec((0..20, 0..6_u64), 1..80)) {
        let machine = MetaMachine::default();
        let mut stored = BTreeMap::new();
        let mut model = Model::default();
        apply(&machine, &mut stored, 0, create("acme"));
        for (kind, age) in draws {
            // Half of the steps name the newest version.
            let version = model.newest.saturating_sub(age.saturating_sub(2));
            let step = match kind {
                0..2 => Step::Deploy,
                2..6 => Step::Start,
                6..9 => Step::Update(version, Aborted),
                9..11 => Step::Update(version, Promoted),
                11 => Step::Update(version, Running),
                12..14 => Step::Rollback(version),
                14..17 => Step::Delete(Some(version).filter(|_| age > 0)),
                _ => Step::Enable(kind > 17),
            };
            let before = stored.clone();
            let response = apply(&machine, &mut stored, 1, command(step));
            let is_accepted = !matches!(response, MetaResponse::Rejected(_));
            prop_assert_eq!(is_accepted, model.apply(step), "{:?}: {:?}", step, response);
            prop_assert!(is_accepted || before == stored);
            model.assert_equals(&machine);
            let reloaded = MetaMachine::default();
            reloaded.load(&mut pairs(&stored)).unwrap();
            model.assert_equals(&reloaded);
        }
    }
}

#[test]
fn aborted_canaries_are_pruned_before_released_versions() {
    let machine = MetaMachine::default();
    let mut stored = BTreeMap::new();
    apply(&machine, &mut stored, 0, create("acme"));
    let last = limits::VERSIONS_KEPT as u64 + 5;
    let canaries = (3..=last).flat_map(|version| [Step::Start, Step::Update(version, Aborted)]);
    for step in [Step::Deploy; 2].into_iter().chain(canaries) {
        apply(&machine, &mut stored, 1, command(step));
    }
    let catalog = machine.catalog.read();
    let kept = &catalog.namespaces[&ns("acme")].functions[&func("f")].versions;
    assert!(kept.keys().copied().eq([1, 2].into_iter().chain(8..=last)));
}
