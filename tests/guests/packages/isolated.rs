use orama_fn::testing::Test;
use orama_fn::*;

#[test]
fn workflow() {
    for _ in 0..2 {
        let test = Test::start();
        test.set_secret("KEY", "k");
        test.signal("paid", 7);
        let step = test.step();
        assert_eq!(
            step.run("read", |_| Ok(secret("KEY")? + &env("MODE")))
                .unwrap(),
            "kquiet".into()
        );
        assert_eq!(
            step.wait_for("paid", Wait::default()).unwrap(),
            Some(7.into())
        );

        let insert = [("INSERT INTO notes VALUES ('a')", args![])];
        let text = r"\{{{seq}}} {{seq}}";
        let message = object! { "seq": 0, "{{seq}}": text };
        let seq = db::exec_and_publish_json("notes", &message, &insert)
            .unwrap()
            .seq;
        assert!(db::exec_and_publish_json("notes", &message, &insert).is_err());
        publish_batch(&[("bytes", [255])]).unwrap();
        let published = test.published();
        assert_eq!(
            Json::parse(&published[0].data).unwrap(),
            object! { "{{seq}}": text, "seq": seq }
        );
        assert_eq!(published[1].data, [255]);
        push("ada", &object! { "body": "hi" }).unwrap();
        assert_eq!(test.pushed()[0].to, "ada");
        check_fakes(&test);
    }
}

fn check_fakes(test: &Test) {
    assert_eq!(incoming(), None);
    test.set_trigger(Trigger::Cron);
    assert_eq!(trigger(), Trigger::Cron);
    test.set_request(IncomingRequest {
        headers: vec![("cookie".into(), "a=1".into())],
        ..Default::default()
    });
    assert_eq!(incoming().unwrap().cookie("a"), Some("1"));
    test.on_invoke(|name, input| match name {
        "echo" => Ok(input.to_vec()),
        _ => Err("NOT_FOUND".into()),
    });
    assert_eq!(invoke("echo", "").unwrap(), b"");
    assert_eq!(invoke("other", "").unwrap_err().code, "NOT_FOUND");
    test.on_fetch(|request| Ok(Response::new(201, request.method)));
    let fetched = fetch(Request::default()).unwrap();
    set_response(fetched.status, &[], &fetched.body).unwrap();
    assert_eq!(test.response(), Some(Response::new(201, "GET")));
}
