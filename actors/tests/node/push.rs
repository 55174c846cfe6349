//! Tests of push delivery receipts.

use std::time::Duration;

use orama_actors::database::SqlCaller;
use orama_actors::push::PushDefaults;
use orama_proto::RequestId;
use orama_proto::api::push::{Notification, Provider, RegisterDeviceRequest};

use crate::support::*;
use crate::upstream::Upstream;

#[test]
fn device_is_removed_when_a_receipt_reports_it_unregistered() {
    run_in_actix_system(async {
        let expo = Upstream::start(|request| match &*request.line {
            "POST /send" => (200, r#"{"data":{"status":"ok","id":"t-1"}}"#.into()),
            _ => {
                let unregistered =
                    r#"{"status":"error","details":{"error":"DeviceNotRegistered"}}"#;
                (200, format!(r#"{{"data":{{"t-1":{unregistered}}}}}"#))
            }
        })
        .await;
        let settings = Settings {
            push: PushDefaults {
                expo_url: Some(format!("{}/send", expo.url)),
                receipt_delay: Some(Duration::from_millis(100)),
                ..PushDefaults::default()
            },
            ..Settings::default()
        };
        let dir = tempfile::tempdir().unwrap();
        let node = Node::start(dir.path(), &settings).await;
        let platform = &node.platform;
        let shop = ns("shop");
        let id = RequestId::random();
        platform.admin().create_namespace(&id, &shop).await.unwrap();
        let caller = SqlCaller::new(&shop, &id);
        let phone = RegisterDeviceRequest {
            device_id: "phone".into(),
            provider: Provider::Expo,
            token: "ExponentPushToken[x]".into(),
            platform: None,
            app_version: None,
        };
        platform
            .push()
            .register_device(caller, "ada", phone)
            .await
            .unwrap();
        let call = Notification {
            title: "Bob calls".into(),
            ..Notification::default()
        };
        let report = platform.push().send(caller, "ada", &call).await.unwrap();
        assert!(report.ok && report.devices_succeeded == 1, "{report:?}");
        while !platform
            .push()
            .devices(caller, "ada")
            .await
            .unwrap()
            .is_empty()
        {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let requests = expo.take();
        assert_eq!(requests.last().unwrap().line, "POST /getReceipts");
        assert_eq!(requests.last().unwrap().body, r#"{"ids":["t-1"]}"#);
        node.stop().await;
    });
}
