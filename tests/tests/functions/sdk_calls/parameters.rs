//! Each parameter of a statement gets the argument that its number says, on every path.

use orama_tests::sql::{Database, Op};
use orama_tests::{Rng, seed};
use serde_json::{Value, json};

use super::{Functions, LANGUAGES};

/// An expression that joins its parameters, its arguments, and its value.
fn expression(rng: &mut Rng) -> (String, Vec<Value>, String) {
    let mut terms = vec!["'$1'".to_owned()];
    let mut value = "$1".to_owned();
    let mut count = 0;
    // A name comes last, because SQLite would let a later number take its place.
    let length = rng.between(2, 6);
    for at in 0..length {
        let sigil = rng.pick(&["?", "$", ":", "@"]);
        let (parameter, number) = match rng.below(4) {
            0 if sigil == "?" => ("?".to_owned(), count + 1),
            0 if at + 1 == length => (format!("{sigil}name"), count + 1),
            _ => {
                let number = rng.between(1, 4);
                (format!("{sigil}{number}"), number)
            }
        };
        count = count.max(number);
        terms.push(parameter + rng.pick(&["", " /* $3 */", " -- :2\n"]));
        value += &(number * 11).to_string();
    }
    let args = (1..=count).map(|number| json!(number * 11));
    (terms.join(" || "), args.collect(), value)
}

pub(super) async fn by_number(functions: &mut Functions) {
    const TAKE: &str = "SELECT group_concat(value, ' ') FROM bound";
    let database = Database::for_tenant(&functions.tenant);
    let create = "CREATE TABLE bound (value TEXT)";
    database.exec(create, vec![]).await.done();
    for (sql, is_rejected) in [("SELECT :id, 'why?'", true), ("SELECT $1, ':id'", false)] {
        let input = json!({"call": "db_query", "name": sql, "args": [{"1": 1, "id": 2}]});
        let output = functions.call("js", &input).await;
        functions.check(
            output["code"].is_string() == is_rejected,
            "js",
            &input,
            &output,
        );
    }
    let mut rng = Rng::new(seed());
    for _ in 0..12 {
        let (expression, args, value) = expression(&mut rng);
        let select = format!("SELECT {expression}");
        let insert = format!("INSERT INTO bound VALUES ({expression})");
        assert_eq!(
            database.value(&select, args.clone()).await,
            value,
            "{select}"
        );
        database.exec(&insert, args.clone()).await.done();
        let ops = [Op::exec(&insert, args.clone())];
        database.transaction(&ops).await.done();
        for language in LANGUAGES {
            let input = json!({"call": "db_query", "name": select, "type": "text", "args": args});
            let output = functions.call(language, &input).await;
            functions.check(output["ok"] == value, language, &input, &output);
            for call in ["db_execute", "db_transaction", "exec_and_publish"] {
                let input = json!({"call": call, "name": insert, "other": "rows", "args": args});
                let output = functions.call(language, &input).await;
                functions.check(output == json!({"ok": null}), language, &input, &output);
            }
        }
        let expected = vec![value; 2 + 3 * LANGUAGES.len()].join(" ");
        assert_eq!(database.value(TAKE, vec![]).await, expected, "{insert}");
        database.exec("DELETE FROM bound", vec![]).await.done();
    }
}
