//! Routes for invoking functions, serving sites, and splitting their traffic with a canary.

use actix_web::http::Method;
use orama_proto::api::canary::{CanaryRequest, CanaryStatus};
use orama_proto::api::events::InvocationAccepted;
use orama_proto::function::{CanaryState, FunctionInfo};

use super::*;
use crate::gateway::routes::RouteBuilder;
use parameters::invoke::{INVOCATION_IN_NAMESPACE, SOCKET};

/// The part that all `InvokeIn` routes share.
const fn invoke_in(method: &'static Method, pattern: &'static str) -> RouteBuilder {
    on(method, pattern, Optional, INVOCATION, LimitClass::Standard)
        .calls("InvokeIn", handler!(|api, call| api.invoke(call).await))
        .kind(RouteKind::InvokeIn)
}

/// The part that all `Site` routes share.
const fn site(method: &'static Method, pattern: &'static str) -> RouteBuilder {
    on(method, pattern, Optional, INVOCATION, LimitClass::Standard)
        .calls("Site", handler!(|api, call| api.invoke(call).await))
        .kind(RouteKind::Site)
}

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = &[
    on(POST, "/v1/functions/{function}/invoke", Optional, INVOCATION, LimitClass::Standard)
        .calls("Invoke", handler!(|api, call| api.invoke(call).await))
        .kind(RouteKind::Invoke)
        .with(parameters::invoke::INVOCATION)
        .takes(input)
        .returns(
            "Invokes a function with the request body as input. A public function needs no credential.",
            &[(200, output), (202, json::<InvocationAccepted>)],
        ),
    on(GET, "/v1/functions/{function}/ws", Optional, INVOCATION, LimitClass::Standard)
        .calls("FunctionSocket", handler!(|api, call| api.function_socket(call).await))
        .kind(RouteKind::FunctionSocket)
        .with(SOCKET)
        .returns("Opens a WebSocket to a function.", &[(101, socket)]),
    invoke_in(POST, "/v1/invoke/{namespace}/{function}")
        .with(INVOCATION_IN_NAMESPACE)
        .takes(input)
        .returns(
            "Invokes a function of a namespace with the request body as input. The function can read the HTTP method.",
            &[(200, output), (202, json::<InvocationAccepted>)],
        ),
    invoke_in(GET, "/v1/invoke/{namespace}/{function}")
        .returns("Invokes a function of a namespace with empty input, for example from a browser. The function may accept a WebSocket upgrade.", &[(200, output), (101, socket)]),
    invoke_in(PUT, "/v1/invoke/{namespace}/{function}")
        .takes(input)
        .returns("Invokes a function of a namespace with the request body as input. The function can read the HTTP method.", &[(200, output)]),
    invoke_in(PATCH, "/v1/invoke/{namespace}/{function}")
        .takes(input)
        .returns("Invokes a function of a namespace with the request body as input. The function can read the HTTP method.", &[(200, output)]),
    invoke_in(DELETE, "/v1/invoke/{namespace}/{function}")
        .takes(input)
        .returns("Invokes a function of a namespace with the request body as input. The function can read the HTTP method.", &[(200, output)]),
    invoke_in(GET, "/v1/invoke/{namespace}/{function}/{path}")
        .returns("Invokes a function, which can route on the HTTP method and on the path after its name, and may accept a WebSocket upgrade.", &[(200, output), (101, socket)]),
    invoke_in(POST, "/v1/invoke/{namespace}/{function}/{path}")
        .takes(input)
        .returns("Invokes a function, which can route on the HTTP method and on the path after its name.", &[(200, output)]),
    invoke_in(PUT, "/v1/invoke/{namespace}/{function}/{path}")
        .takes(input)
        .returns("Invokes a function, which can route on the HTTP method and on the path after its name.", &[(200, output)]),
    invoke_in(PATCH, "/v1/invoke/{namespace}/{function}/{path}")
        .takes(input)
        .returns("Invokes a function, which can route on the HTTP method and on the path after its name.", &[(200, output)]),
    invoke_in(DELETE, "/v1/invoke/{namespace}/{function}/{path}")
        .takes(input)
        .returns("Invokes a function, which can route on the HTTP method and on the path after its name.", &[(200, output)]),
    site(GET, "/{path}")
        .returns("Serves the namespace's site on `ns-NAMESPACE.DOMAIN` and on its custom domains. For any path that is not an API endpoint, returns a static asset of the function with `site: true`, or else invokes that function. A WebSocket upgrade always goes to the function.", &[(200, output), (101, socket)]),
    site(POST, "/{path}")
        .takes(input)
        .returns("Invokes the function with `site: true`, on the same hosts and paths as `GET /{path}`.", &[(200, output)]),
    site(PUT, "/{path}")
        .takes(input)
        .returns("Invokes the function with `site: true`, on the same hosts and paths as `GET /{path}`.", &[(200, output)]),
    site(PATCH, "/{path}")
        .takes(input)
        .returns("Invokes the function with `site: true`, on the same hosts and paths as `GET /{path}`.", &[(200, output)]),
    site(DELETE, "/{path}")
        .takes(input)
        .returns("Invokes the function with `site: true`, on the same hosts and paths as `GET /{path}`.", &[(200, output)]),
    on(GET, "/v1/functions/{function}/canary", DEPLOY_OR_READ, Audit::Read, LimitClass::Management)
        .calls("GetCanary", handler!(|api, call| api.canary_status(&call).await))
        .returns("Compares the running canary with the stable version, across all nodes.", &[(200, json::<CanaryStatus>)]),
    on(PUT, "/v1/functions/{function}/canary", DEPLOY, Audit::Change("function.canary"), LimitClass::Management)
        .calls("SetCanary", handler!(|api, call| api.update_canary(call, CanaryState::Running).await))
        .takes(json::<CanaryRequest>)
        .returns("Changes the percentage of clients that get the canary.", &[(200, json::<FunctionInfo>)]),
    on(POST, "/v1/functions/{function}/promote", DEPLOY, Audit::Change("function.promote"), LimitClass::Management)
        .calls("Promote", handler!(|api, call| api.update_canary(call, CanaryState::Promoted).await))
        .returns("Makes the canary the stable version. With `NAME@VERSION`, it affects only that canary and is idempotent.", &[(200, json::<FunctionInfo>)]),
    on(POST, "/v1/functions/{function}/abort", DEPLOY, Audit::Change("function.abort"), LimitClass::Management)
        .calls("Abort", handler!(|api, call| api.update_canary(call, CanaryState::Aborted).await))
        .returns("Ends the canary and disables its version permanently. With `NAME@VERSION`, it affects only that canary and is idempotent.", &[(200, json::<FunctionInfo>)]),
];
