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
    }
}
