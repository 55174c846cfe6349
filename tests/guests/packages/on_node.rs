use orama_fn::{args, db};

#[test]
fn the_node_answers() -> orama_fn::Result<()> {
    let _test = orama_fn::testing::Test::start();
    db::exec("INSERT INTO notes(text) VALUES (?)", args!["rust"])?;
    let again = db::exec("INSERT INTO notes(text) VALUES (?)", args!["rust"]);
    assert_eq!(again.unwrap_err().code, "CONSTRAINT_VIOLATION");
    let rows = db::query("SELECT text FROM notes WHERE text = ?", args!["rust"])?;
    assert_eq!(rows[0].get::<String>("text")?, "rust");

    orama_fn::cache_set("rust", [0, 255], None)?;
    assert_eq!(orama_fn::try_cache_get("rust")?, Some(vec![0, 255]));
    assert_eq!(orama_fn::try_cache_get("missing")?, None);
    assert_eq!(orama_fn::cache_increment("sum", -2, None)?, -2);
    assert_eq!(orama_fn::cache_increment("sum", 2, None)?, 0);
    let not_a_number = orama_fn::cache_increment("rust", 1, None);
    assert_eq!(not_a_number.unwrap_err().code, "CONFLICT");
    assert_eq!(orama_fn::try_cache_get("missing")?, None);

    let cid = orama_fn::storage_put("a.txt", "hello")?;
    let reader = "hello".as_bytes();
    assert_eq!(orama_fn::storage_put_reader("a.txt", reader, Some(5))?, cid);
    assert_eq!(orama_fn::storage_read(&cid, 1, 3)?, b"ell");
    assert_eq!(orama_fn::storage_size(&cid)?, 5);
    orama_fn::publish("news", "4")
}
