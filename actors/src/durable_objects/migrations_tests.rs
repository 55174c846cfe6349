use orama_proto::FunctionName;
use orama_proto::durable_objects::ClassId;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;

/// The rows of one function. It panics on a change that the store would reject.
#[derive(Default)]
struct Stored {
    classes: Vec<Class>,
    tags: Vec<String>,
    last_id: i64,
}

impl Stored {
    fn deploy(&mut self, declared: &[&str], migrations: Value) -> Result<Plan, PlanError> {
        let declared = Vec::from_iter(declared.iter().map(|name| (*name).to_owned()));
        let migrations = serde_json::from_value(migrations).unwrap();
        let plan = plan(&self.classes, &self.tags, &declared, &migrations)?;
        for tag in &plan.tags {
            assert!(!self.tags.contains(tag));
            self.tags.push(tag.clone());
        }
        plan.changes.iter().for_each(|change| self.change(change));
        Ok(plan)
    }

    fn change(&mut self, change: &ClassChange) {
        match change {
            ClassChange::Create { name } => {
                assert_eq!(self.resolve(name), None);
                self.last_id += 1;
                self.classes.push(Class {
                    id: ClassId(self.last_id),
                    function: FunctionName::parse("app").unwrap(),
                    name: name.clone(),
                    former_names: Vec::new(),
                    key: [0; 32],
                });
            }
            ClassChange::Rename { from, to } => {
                let holder = self.resolve(to);
                let class = self.classes.iter_mut().find(|it| it.name == *from).unwrap();
                assert!(holder.is_none_or(|id| id == class.id));
                class.former_names.retain(|former| former != to);
                class.name.clone_from(to);
                class.former_names.push(from.clone());
            }
            ClassChange::Delete { name } => {
                let index = self.classes.iter().position(|it| it.name == *name);
                self.classes.remove(index.unwrap());
            }
        }
    }

    fn resolve(&self, name: &str) -> Option<ClassId> {
        let has_name =
            |class: &&Class| class.name == name || class.former_names.iter().any(|it| it == name);
        self.classes.iter().find(has_name).map(|class| class.id)
    }
}

fn with_classes(names: &[&str]) -> Stored {
    let mut stored = Stored::default();
    stored.deploy(names, json!({})).unwrap();
    stored
}

fn rename(from: &str, to: &str) -> Value {
    json!({"history": [{"tag": "v1", "renamed": [{"from": from, "to": to}]}]})
}

#[test]
fn a_first_deploy_creates_only_what_its_history_leaves() {
    let history = json!({"history": [
        {"tag": "v1", "new": ["A", "B"]},
        {"tag": "v2", "deleted": ["B"], "renamed": [{"from": "A", "to": "B"}]},
    ]});
    let plan = Stored::default().deploy(&["B"], history).unwrap();
    assert_eq!(plan.tags, ["v1", "v2"]);
    assert_eq!(plan.changes, [ClassChange::Create { name: "B".into() }]);
    assert!(plan.deleted.is_empty());
}

#[test]
fn a_former_name_means_the_renamed_class() {
    let mut stored = with_classes(&["A"]);
    let id = stored.resolve("A");
    stored.deploy(&["B"], rename("A", "B")).unwrap();
    assert!(stored.deploy(&["A"], json!({})).unwrap().is_empty());
    let plan = stored.deploy(&["B"], json!({"deleted": ["A"]})).unwrap();
    assert!(plan.is_empty());
    let back = json!({"renamed": [{"from": "B", "to": "A"}]});
    assert_eq!(stored.deploy(&["A"], back).unwrap().renamed.len(), 1);
    assert_eq!([stored.resolve("A"), stored.resolve("B")], [id, id]);
}

#[test]
fn a_former_name_is_reserved_until_its_class_is_deleted() {
    let reserved = PlanError::FormerName {
        name: "A".into(),
        class: "Old".into(),
    };
    let reuse = json!({"history": [
        {"tag": "v1", "renamed": [{"from": "A", "to": "Old"}], "new": ["A"]},
    ]});
    let mut stored = with_classes(&["A", "B"]);
    let error = stored.deploy(&["A", "Old"], reuse.clone()).unwrap_err();
    assert_eq!(error, reserved);

    stored.deploy(&["Old"], rename("A", "Old")).unwrap();
    for migrations in [json!({}), json!({"renamed": [{"from": "B", "to": "A"}]})] {
        let error = stored.deploy(&["A", "Old"], migrations).unwrap_err();
        assert_eq!(error, reserved);
    }
    let plan = stored.deploy(&["A"], json!({"deleted": ["Old"]})).unwrap();
    assert_eq!(plan.created, ["A"]);

    // No version has bound the name before a first deploy.
    let mut history = reuse;
    let first = json!({"tag": "v0", "new": ["A"]});
    history["history"].as_array_mut().unwrap().insert(0, first);
    let plan = Stored::default().deploy(&["A", "Old"], history).unwrap();
    assert_eq!(plan.created, ["A", "Old"]);
}

#[test]
fn a_history_catches_up_with_a_class_that_was_deployed_without_it() {
    let history = json!({"history": [
        {"tag": "v1", "new": ["A"]},
        {"tag": "v2", "renamed": [{"from": "A", "to": "B"}]},
    ]});
    let plan = with_classes(&["B"]).deploy(&["B"], history).unwrap();
    assert_eq!(plan.tags.len(), 2);
    assert!(plan.changes.is_empty());
}

#[test]
fn impossible_changes_are_rejected() {
    let delete = |name: &str| json!({"history": [{"tag": "v1", "deleted": [name]}]});
    for (migrations, expected) in [
        (rename("A", "B"), "that class exists"),
        (rename("C", "D"), "does not exist"),
        (rename("C", "B"), "does not exist"),
        (delete("C"), "does not exist"),
        (delete("B"), "this version declares it"),
    ] {
        let error = with_classes(&["A", "B"])
            .deploy(&["B"], migrations)
            .unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[test]
fn classes_and_tags_are_limited_across_deploys() {
    let mut stored = Stored::default();
    for number in 0..DURABLE_CLASSES_MAX {
        let name = format!("C{number}");
        stored.deploy(&[name.as_str()], json!({})).unwrap();
    }
    let error = stored.deploy(&["A"], json!({})).unwrap_err();
    assert_eq!(error, PlanError::TooManyClasses);
    stored.tags = Vec::from_iter((0..DURABLE_MIGRATIONS_MAX).map(|number| number.to_string()));
    let error = stored.deploy(&[], rename("C0", "A")).unwrap_err();
    assert_eq!(error, PlanError::HistoryTooLong);
}

proptest! {
    /// Builds a valid history, and deploys it after some of its steps. `model` has the id of each class that existed
    /// at the last deploy.
    #[test]
    fn classes_keep_their_identity_however_a_history_is_split_into_deploys(
        steps in prop::collection::vec(("[A-D]", "[A-D]", any::<bool>()), 1..30),
    ) {
        let mut stored = Stored::default();
        let mut model: BTreeMap<String, Option<ClassId>> = BTreeMap::new();
        let mut former_names: BTreeMap<String, ClassId> = BTreeMap::new();
        let mut history = Vec::new();
        let mut deletions = 0;
        for (name, other, is_deployed) in steps {
            let is_reserved = match model.get(&name) {
                None => former_names.contains_key(&name),
                Some(id) => former_names.get(&other).is_some_and(|owner| Some(*owner) != *id),
            };
            if is_reserved {
                continue;
            }
            let tag = format!("v{}", history.len());
            history.push(match model.remove(&name) {
                None => {
                    model.insert(name.clone(), None);
                    json!({"tag": tag, "new": [name]})
                }
                Some(id) if name == other || model.contains_key(&other) => {
                    deletions += usize::from(id.is_some());
                    former_names.retain(|_, owner| Some(*owner) != id);
                    json!({"tag": tag, "deleted": [name]})
                }
                Some(id) => {
                    model.insert(other.clone(), id);
                    former_names.remove(&other);
                    former_names.extend(id.map(|id| (name.clone(), id)));
                    json!({"tag": tag, "renamed": [{"from": name, "to": other}]})
                }
            });
            if !is_deployed {
                continue;
            }
            let newest = ClassId(stored.last_id);
            let declared = Vec::from_iter(model.keys().map(String::as_str));
            let migrations = json!({"history": history});
            let first = stored.deploy(&declared, migrations.clone()).unwrap();
            prop_assert_eq!(first.deleted.len(), std::mem::take(&mut deletions));
            prop_assert!(stored.deploy(&declared, migrations).unwrap().is_empty());
            prop_assert_eq!(stored.classes.len(), model.len());
            for (name, id) in &mut model {
                let actual = stored.resolve(name).unwrap();
                let is_expected = id.map_or(actual > newest, |id| id == actual);
                prop_assert!(is_expected, "{} is {}", name, actual);
                *id = Some(actual);
            }
        }
    }
}
