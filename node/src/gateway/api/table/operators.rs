//! Routes for named operators.

use orama_proto::api::Revocation;
use orama_proto::api::operators::{CreateOperatorRequest, CreateOperatorResponse, OperatorList};

use super::*;

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = &[
    on(GET, "/v1/admin/operators", OPERATOR_READ, Audit::Read, LimitClass::Standard)
        .calls("ListOperators", handler!(|api, call| api.list_operators(&call).await))
        .strict()
        .with(parameters::credentials::OPERATOR_FILTERS)
        .returns("Lists the named operators, without their tokens.", &[(200, json::<OperatorList>)]),
    on(POST, "/v1/admin/operators", Admin, Audit::Change("operator.create"), LimitClass::Standard)
        .calls("CreateOperator", handler!(|api, call| api.create_operator(call).await))
        .takes(json::<CreateOperatorRequest>)
        .returns("Creates a named operator, and returns its token.", &[(201, json::<CreateOperatorResponse>)]),
    on(DELETE, "/v1/admin/operators/{operator}", Admin, Audit::Change("operator.revoke"), LimitClass::Standard)
        .calls("RevokeOperator", handler!(|api, call| api.revoke_operator(&call).await))
        .returns("Revokes a named operator. The keys and operators that it created stay valid.", &[(200, json::<Revocation>)]),
];
