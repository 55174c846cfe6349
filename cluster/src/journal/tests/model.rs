//! Compares the journal with a plain list under random operations.

use proptest::prelude::*;

use super::*;

#[derive(Debug, Clone)]
enum Step {
    Append(Vec<(u8, u8, u64)>),
    Prune(u64),
    Delete {
        ns: u8,
        function: Option<u8>,
        from: u64,
        to: u64,
    },
    DeleteNamespace(u8),
    Reopen,
}

const NAMESPACES: [&str; 3] = ["aa", "aa-b", "ab"];
const FUNCTIONS: [&str; 3] = ["f", "f-1", "g"];

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let row = (0..3u8, 0..3u8, 0..1_000u64);
    let step = prop_oneof![
        6 => prop::collection::vec(row, 0..20).prop_map(Step::Append),
        1 => (0..1_200u64).prop_map(Step::Prune),
        2 => (0..3u8, prop::option::of(0..3u8), 0..1_000u64, 0..1_000u64)
            .prop_map(|(ns, function, from, to)| Step::Delete { ns, function, from, to }),
        1 => (0..3u8).prop_map(Step::DeleteNamespace),
        1 => Just(Step::Reopen),
    ];
    prop::collection::vec(step, 1..12)
}

/// All records, oldest first within a function, as the store should have them.
type Model = Vec<InvocationRecord>;

fn expected(model: &Model, query: &JournalQuery) -> Vec<InvocationRecord> {
    let mut found: Vec<_> = model
        .iter()
        .filter(|r| r.namespace == query.namespace)
        .filter(|r| query.function.as_ref().is_none_or(|f| r.function == *f))
        .filter(|r| query.before.as_ref().is_none_or(|before| r.id < *before))
        .filter(|r| query.after.as_ref().is_none_or(|after| r.id > *after))
        .filter(|r| {
            query
                .request_id
                .as_ref()
                .is_none_or(|id| r.request_id == *id)
        })
        .cloned()
        .collect();
    found.sort_by(|a, b| b.id.cmp(&a.id));
    found.truncate(query.limit);
    found
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]
    #[test]
    fn the_journal_matches_a_list_model(steps in steps(), limit in 0..30usize, after in 0..1_000u64, before in 0..1_000u64, request in 0..8u64) {
        let mut fixture = fixture();
        let mut model = Model::new();
        let mut counter = 0;
        for step in steps {
            match step {
                Step::Append(rows) => {
                    let mut batch = Vec::new();
                    for (ns, function, ms) in rows {
                        counter += 1;
                        batch.push(record(NAMESPACES[ns as usize], FUNCTIONS[function as usize], T0 + ms, counter));
                    }
                    fixture.store.append(&batch).unwrap();
                    // A batch that is tried again changes nothing.
                    fixture.store.append(&batch).unwrap();
                    model.extend(batch);
                }
                Step::Prune(before) => {
                    let count = model.len();
                    model.retain(|r| r.started_at >= at(before));
                    prop_assert_eq!(fixture.store.prune(at(before)).unwrap(), (count - model.len()) as u64);
                }
                Step::Delete { ns, function, from, to } => {
                    let ns = Namespace::parse(NAMESPACES[ns as usize]).unwrap();
                    let function = function.map(|f| FunctionName::parse(FUNCTIONS[f as usize]).unwrap());
                    let count = model.len();
                    model.retain(|r| {
                        r.namespace != ns
                            || function.as_ref().is_some_and(|f| r.function != *f)
                            || r.started_at < at(from)
                            || r.started_at >= at(to)
                    });
                    let range = JournalRange {
                        namespace: ns,
                        function,
                        from: Some(first_id_at(T0 + from)),
                        before: Some(first_id_at(T0 + to)),
                    };
                    prop_assert_eq!(fixture.store.delete(&range).unwrap(), (count - model.len()) as u64);
                }
                Step::DeleteNamespace(ns) => {
                    let ns = Namespace::parse(NAMESPACES[ns as usize]).unwrap();
                    let count = model.len();
                    model.retain(|r| r.namespace != ns);
                    prop_assert_eq!(fixture.store.delete(&JournalRange::all_of(&ns)).unwrap(), (count - model.len()) as u64);
                }
                Step::Reopen => fixture = fixture.reopen(),
            }
            prop_assert_eq!(fixture.store.stats().unwrap().records, model.len() as u64);
        }
        for ns in NAMESPACES {
            for function in FUNCTIONS.map(Some).into_iter().chain([None]) {
                let mut query = JournalQuery::new(Namespace::parse(ns).unwrap());
                query.function = function.map(|f| FunctionName::parse(f).unwrap());
                query.limit = limit;
                prop_assert_eq!(fixture.store.query(&query).unwrap(), expected(&model, &query));
                query.request_id = Some(RequestId::from(format!("request-{request}").as_str()));
                prop_assert_eq!(fixture.store.query(&query).unwrap(), expected(&model, &query));
                query.after = Some(id(T0 + after, 5));
                prop_assert_eq!(fixture.store.query(&query).unwrap(), expected(&model, &query));
                query.before = Some(id(T0 + before, 5));
                prop_assert_eq!(fixture.store.query(&query).unwrap(), expected(&model, &query));
            }
        }
        prop_assert_eq!(fixture.store.stats().unwrap().unreadable, 0);
    }
}
