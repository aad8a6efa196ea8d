//! `GetCallerIdentity` of STS:
//! <https://docs.aws.amazon.com/STS/latest/APIReference/API_GetCallerIdentity.html>. It needs no permission.

use anabranch_access::Caller;
use anabranch_wire::protocol::Response;
use anabranch_wire::service::ServiceCall;

pub(super) fn respond(caller: &Caller, call: &ServiceCall) -> Response {
    let arn = caller.user_arn();
    let account = caller.account();
    // AWS uses an opaque ID here. The name is as unique.
    let user_id = arn.as_str().rsplit(['/', ':']).next().unwrap_or_default();
    let output = serde_json::json!({
        "UserId": user_id,
        "Account": account.as_str(),
        "Arn": arn.as_str(),
    });
    let xml = format!(
        "<GetCallerIdentityResult><Arn>{arn}</Arn><UserId>{user_id}</UserId><Account>{}</Account></GetCallerIdentityResult>",
        account.as_str()
    );
    call.success(output.to_string().into(), &xml)
}
