//! Publishes messages, invokes functions including itself, and records its events. Deployed without
//! PLACE, it is a workflow.

use std::time::Duration;

use orama_fn::*;

type Outcome = std::result::Result<Json, Box<dyn std::error::Error>>;

fn main() {
    match env("PLACE").as_str() {
        "" => workflow(flow),
        _ => handle(used),
    }
}

fn flow(input: Json, step: &Step) -> Outcome {
    let moment = Duration::from_millis(1);
    if input["do"].as_str() == Some("twice") {
        let _ = step.sleep("same", Duration::ZERO);
        let _ = step.sleep("same", Duration::ZERO);
        return Ok("the error was ignored".into());
    }
    if input["do"].as_str() == Some("hang") {
        let hung = step.retry(1, moment).timeout(moment).run("hang", |_| {
            std::thread::sleep(Duration::from_secs(3_600));
            Ok(0)
        });
        return Ok(hung.unwrap_err().to_string().into());
    }
    if input["do"].as_str() == Some("faults") {
        let panicked = step
            .retry(2, moment)
            .run::<Json>("panic", |_| panic!("boom"));
        assert!(panicked.unwrap_err().message.contains("boom"));
        let coded = step
            .retry(0, moment)
            .run("code", |_| Ok(db::query("nonsense", args![])?.len()));
        assert_eq!(coded.unwrap_err().code, "INVALID_ARGUMENT");
        println!("printed in a step");
        let large = step.run("large", |_| Ok(u64::MAX));
        assert!(large.unwrap_err().message.contains("i64::MAX"));
        return Ok(step.run("outer", |_| Ok(step.sleep("inner", moment).is_ok()))?);
    }
    let attempt = step.retry(1, moment).run("flaky", |attempt| {
        if attempt.number == 1 || attempt.key.is_empty() {
            return Err("not yet".into());
        }
        Ok(attempt.number)
    })?;
    let declined = step.run::<Json>("card", |attempt| {
        let number = attempt.number;
        Err(non_retryable(format!("attempt {number}: declined")))
    });
    let insert = "INSERT INTO orders VALUES (?)";
    step.transaction("record", &[(insert, args![input["n"].as_i64()])])?;
    let rejected = step.transaction("wrong", &[(insert, args![0]), ("nonsense", args![])]);
    step.sleep("nap", 20 * moment)?;
    step.sleep_until("past", "2001-01-01T00:00:00Z")?;
    let signal = "shipped";
    let timeout = None;
    let parcel = step.wait_for("parcel", Wait { signal, timeout })?;
    let signal = "";
    let timeout = Some(moment);
    let came = step.wait_for("never", Wait { signal, timeout })?;
    Ok(Json::Array(vec![
        step.id.as_str().into(),
        attempt,
        declined.unwrap_err().to_string().into(),
        rejected.unwrap_err().code.into(),
        parcel.into(),
        came.is_some().into(),
    ]))
}

fn durable() -> Outcome {
    let mut results: Vec<Json> = Vec::new();
    let later = |n: i64| object! { "do": "later", "n": n }.to_string();
    let soon = InvokeOptions {
        delay: Some(Duration::from_millis(20)),
        id: "once",
        key: "k",
        ..Default::default()
    };
    for _ in 0..2 {
        results.push(invoke_async_with("uses", later(4), soon)?.duplicate.into());
    }
    let in_an_hour = InvokeOptions {
        delay: Some(Duration::from_secs(3600)),
        ..Default::default()
    };
    let accepted = invoke_async_with("uses", later(5), in_an_hour)?;
    cancel_invocation(&accepted.id)?;
    results.push(Json::Null);
    for id in ["order", "order", "dropped"] {
        let started = start_workflow("flow", object! { "n": id.len() }, Some(id))?;
        results.push(started.duplicate.into());
    }
    signal_workflow("order", "shipped", "parcel 9")?;
    cancel_workflow("dropped")?;
    results.extend([Json::Null, Json::Null]);
    for id in ["dropped", "unknown"] {
        let status = get_workflow(id).map_or_else(|error| error.code, |run| run.status);
        results.push(status.into());
    }
    let twice = start_workflow("flow", object! { "do": "twice" }, None)?;
    Ok([Json::from(results), accepted.id.into(), twice.id.into()].into())
}

fn used(input: Json) -> Outcome {
    let n = input["n"].as_i64().unwrap_or_default();
    if let Some(topic) = input["topic"].as_str() {
        let data = Json::from(vec![input["data"].clone()]);
        let bytes = input["data_base64"]
            .as_str()
            .map_or(0, |text| text.len() as i64 / 2);
        db::exec(
            "INSERT INTO heard VALUES (?, ?, ?)",
            args![topic, &data, bytes],
        )?;
        return Ok(Json::Null);
    }
    match input["do"].as_str() {
        Some("durable") => return durable(),
        Some("double") => return Ok(Json::from(2 * n)),
        Some("later") => {
            let data = Json::from(vec![n]);
            db::exec("INSERT INTO heard VALUES ('later', ?, 0)", args![&data])?;
            return Ok(Json::Null);
        }
        _ => {}
    }
    db::exec("CREATE TABLE heard (topic, data, bytes)", args![])?;
    publish("one", object! { "id": 7 }.to_string())?;
    publish_batch(&[("two", &b"text"[..]), ("three", &[0, 255])])?;
    let table = ("CREATE TABLE orders (id)", args![]);
    let done = db::exec_and_publish_json("four", &object! {}, &[table])?;
    invoke_async("uses", object! { "do": "later", "n": 3 }.to_string())?;
    let doubled = invoke("uses", object! { "do": "double", "n": 21 }.to_string())?;
    let missing = invoke("nobody", "").unwrap_err();
    Ok(object! {
        "seq": done.seq,
        "doubled": Json::parse(&doubled)?,
        "missing": missing.to_string(),
    })
}
