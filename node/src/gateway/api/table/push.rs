//! Routes for push notifications.

use orama_proto::api::push::{
    DeviceList, PushConfig, PushStatus, RegisterDeviceRequest, RegisterDeviceResponse,
    SendPushRequest, SetPushConfigRequest,
};

use super::*;

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = &[
    on(GET, "/v1/push/config", Owner, Audit::Read, LimitClass::Standard)
        .calls("PushConfig", handler!(|api, call| api.push_config(&call).await))
        .returns("Returns the namespace's push provider settings, without credentials.", &[(200, json::<PushConfig>)]),
    on(PUT, "/v1/push/config", Owner, Audit::Change("push.set"), LimitClass::Standard)
        .calls("SetPushConfig", handler!(|api, call| api.set_push_config(call).await))
        .takes(json::<SetPushConfigRequest>)
        .returns("Updates the push settings that are present in the body.", &[(200, json::<PushConfig>)]),
    on(POST, "/v1/push/config", Owner, Audit::Change("push.set"), LimitClass::Standard)
        .calls("SetPushConfig", handler!(|api, call| api.set_push_config(call).await))
        .takes(json::<SetPushConfigRequest>)
        .returns("Alias of `PUT /v1/push/config`.", &[(200, json::<PushConfig>)]),
    on(DELETE, "/v1/push/config", Owner, Audit::Change("push.delete"), LimitClass::Standard)
        .calls("ClearPushConfig", handler!(|api, call| api.clear_push_config(&call).await))
        .returns("Removes the namespace's push settings, so that the node's defaults apply.", &[(200, json::<PushStatus>)]),
    on(GET, "/v1/push/devices", User, Audit::Read, LimitClass::Sql)
        .calls("PushDevices", handler!(|api, call| api.push_devices(&call).await))
        .returns("Lists the user's devices.", &[(200, json::<DeviceList>)]),
    on(POST, "/v1/push/devices", User, END_USER, LimitClass::Standard)
        .calls("RegisterDevice", handler!(|api, call| api.register_device(call).await))
        .takes(json::<RegisterDeviceRequest>)
        .returns("Registers or updates a device of the user.", &[(200, json::<RegisterDeviceResponse>)]),
    on(DELETE, "/v1/push/devices/{id}", User, END_USER, LimitClass::Standard)
        .calls("DeleteDevice", handler!(|api, call| api.delete_device(&call).await))
        .returns("Unregisters a device of the user.", &[(200, json::<PushStatus>)]),
    on(POST, "/v1/push/send", PUBLISH, APPLICATION, LimitClass::Standard)
        .calls("SendPush", handler!(|api, call| api.send_push(call).await))
        .takes(json::<SendPushRequest>)
        .returns("Sends a push notification to the devices of a user.", &[(200, json::<PushStatus>)]),
];
