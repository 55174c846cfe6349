use super::*;

#[tokio::test]
async fn former_name_resolves_and_only_its_own_class_can_take_it() {
    let db = Fixture::new().await;
    let rename = ClassChange::Rename {
        from: "Counter".into(),
        to: "Tally".into(),
    };
    db.migrate("v2", rename).await.unwrap();
    let renamed = db.class("Counter").await.unwrap();
    assert_eq!((renamed.id, &*renamed.name), (db.key.class, "Tally"));
    assert_eq!(renamed.former_names, ["Counter"]);

    let result = db.migrate("v3", create("Counter")).await;
    assert!(matches!(result, Err(ClassError::Conflict)), "{result:?}");
    let back = ClassChange::Rename {
        from: "Tally".into(),
        to: "Counter".into(),
    };
    db.migrate("v3", back).await.unwrap();
    assert_eq!(db.class("Counter").await.unwrap().former_names, ["Tally"]);
}

#[tokio::test]
async fn conflicting_migration_changes_nothing() {
    let db = Fixture::new().await;
    for (tag, change) in [
        ("v1", create("Other")),
        ("v2", create("Counter")),
        ("v2", ClassChange::Delete { name: "B".into() }),
    ] {
        let result = db.migrate(tag, change).await;
        assert!(matches!(result, Err(ClassError::Conflict)), "{result:?}");
    }
    let tags = db.store.applied_tags(&db.database, &function()).await;
    assert_eq!(tags.unwrap(), ["v1"]);
    assert_eq!(db.store.classes(&db.database).await.unwrap().len(), 1);
}

#[tokio::test]
async fn number_of_classes_is_limited() {
    let db = Fixture::new().await;
    let names = 0..orama_proto::limits::DURABLE_CLASSES_MAX;
    let changes: Vec<_> = names.map(|it| create(&format!("C{it}"))).collect();
    let function = function();
    let result = db
        .store
        .change_classes(&db.database, &function, &[], &changes);
    assert!(matches!(result.await, Err(ClassError::TooMany)));
}

#[tokio::test]
async fn deleted_class_rejects_commits_and_is_swept() {
    let mut db = Fixture::new().await;
    db.commit(&fill_pages(2500, 1)).await.unwrap();
    let summaries = db.store.class_summaries(&db.database).await.unwrap();
    assert_eq!(summaries[0].objects, 1);

    let name = "Counter".into();
    db.migrate("v2", ClassChange::Delete { name })
        .await
        .unwrap();
    assert_eq!(db.class("Counter").await, None);
    assert_eq!(db.commit(&clear()).await, Err(CommitError::Conflict));

    db.sweep().await;
    assert_eq!(db.value_rows().await, 0);
    assert_eq!(db.number(super::super::usage::OBJECT_BYTES).await, 0);
}
