"""The messages of etcd's v3 API, as classes of protobuf.

Names and numbers are those of etcd's API reference. The classes are made from this table at import,
so the repository has no generated code, and a build needs no compiler for protobuf.
"""

from types import SimpleNamespace
from typing import Any, Final

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

type Proto = Any
"""The type of a protobuf message or of its class. It is `Any`, because type checkers can't know the
fields of classes that are made at run time.
"""

_ENUMS: Final = {
    "SortOrder": "NONE ASCEND DESCEND",
    "SortTarget": "KEY VERSION CREATE MOD VALUE",
    "CompareResult": "EQUAL GREATER LESS NOT_EQUAL",
    "CompareTarget": "VERSION CREATE MOD VALUE LEASE",
    "EventType": "PUT DELETE",
    "FilterType": "NOPUT NODELETE",
    "AlarmAction": "GET ACTIVATE DEACTIVATE",
    "AlarmType": "NONE NOSPACE CORRUPT",
    "ServingStatus": "UNKNOWN SERVING NOT_SERVING SERVICE_UNKNOWN",
}
"""The names of each enum's values, which are numbered from 0."""

_HEADER: Final = "1 ResponseHeader header"
_MESSAGES: Final = {
    "ResponseHeader": "1 uint64 cluster_id, 2 uint64 member_id, 3 int64 revision,"
    " 4 uint64 raft_term",
    "KeyValue": "1 bytes key, 2 int64 create_revision, 3 int64 mod_revision, 4 int64 version,"
    " 5 bytes value, 6 int64 lease",
    # KV
    "RangeRequest": "1 bytes key, 2 bytes range_end, 3 int64 limit, 4 int64 revision,"
    " 5 SortOrder sort_order, 6 SortTarget sort_target, 7 bool serializable, 8 bool keys_only,"
    " 9 bool count_only, 10 int64 min_mod_revision, 11 int64 max_mod_revision,"
    " 12 int64 min_create_revision, 13 int64 max_create_revision",
    "RangeResponse": f"{_HEADER}, 2 repeated KeyValue kvs, 3 bool more, 4 int64 count",
    "PutRequest": "1 bytes key, 2 bytes value, 3 int64 lease, 4 bool prev_kv, 5 bool ignore_value,"
    " 6 bool ignore_lease",
    "PutResponse": f"{_HEADER}, 2 KeyValue prev_kv",
    "DeleteRangeRequest": "1 bytes key, 2 bytes range_end, 3 bool prev_kv",
    "DeleteRangeResponse": f"{_HEADER}, 2 int64 deleted, 3 repeated KeyValue prev_kvs",
    "Compare": "1 CompareResult result, 2 CompareTarget target, 3 bytes key, 4 oneof int64 version,"
    " 5 oneof int64 create_revision, 6 oneof int64 mod_revision, 7 oneof bytes value,"
    " 8 oneof int64 lease, 64 bytes range_end",
    "RequestOp": "1 oneof RangeRequest request_range, 2 oneof PutRequest request_put,"
    " 3 oneof DeleteRangeRequest request_delete_range, 4 oneof TxnRequest request_txn",
    "ResponseOp": "1 oneof RangeResponse response_range, 2 oneof PutResponse response_put,"
    " 3 oneof DeleteRangeResponse response_delete_range, 4 oneof TxnResponse response_txn",
    "TxnRequest": "1 repeated Compare compare, 2 repeated RequestOp success,"
    " 3 repeated RequestOp failure",
    "TxnResponse": f"{_HEADER}, 2 bool succeeded, 3 repeated ResponseOp responses",
    "CompactionRequest": "1 int64 revision, 2 bool physical",
    "CompactionResponse": _HEADER,
    # Watch
    "WatchCreateRequest": "1 bytes key, 2 bytes range_end, 3 int64 start_revision,"
    " 4 bool progress_notify, 5 repeated FilterType filters, 6 bool prev_kv, 7 int64 watch_id,"
    " 8 bool fragment",
    "WatchCancelRequest": "1 int64 watch_id",
    "WatchProgressRequest": "",
    "WatchRequest": "1 oneof WatchCreateRequest create_request,"
    " 2 oneof WatchCancelRequest cancel_request, 3 oneof WatchProgressRequest progress_request",
    "Event": "1 EventType type, 2 KeyValue kv, 3 KeyValue prev_kv",
    "WatchResponse": f"{_HEADER}, 2 int64 watch_id, 3 bool created, 4 bool canceled,"
    " 5 int64 compact_revision, 6 string cancel_reason, 7 bool fragment, 11 repeated Event events",
    # Lease
    "LeaseGrantRequest": "1 int64 TTL, 2 int64 ID",
    "LeaseGrantResponse": f"{_HEADER}, 2 int64 ID, 3 int64 TTL, 4 string error",
    "LeaseRevokeRequest": "1 int64 ID",
    "LeaseRevokeResponse": _HEADER,
    "LeaseKeepAliveRequest": "1 int64 ID",
    "LeaseKeepAliveResponse": f"{_HEADER}, 2 int64 ID, 3 int64 TTL",
    "LeaseTimeToLiveRequest": "1 int64 ID, 2 bool keys",
    "LeaseTimeToLiveResponse": f"{_HEADER}, 2 int64 ID, 3 int64 TTL, 4 int64 grantedTTL,"
    " 5 repeated bytes keys",
    "LeaseLeasesRequest": "",
    "LeaseStatus": "1 int64 ID",
    "LeaseLeasesResponse": f"{_HEADER}, 2 repeated LeaseStatus leases",
    # Cluster and Maintenance
    "MemberListRequest": "1 bool linearizable",
    "Member": "1 uint64 ID, 2 string name, 3 repeated string peerURLs,"
    " 4 repeated string clientURLs, 5 bool isLearner",
    "MemberListResponse": f"{_HEADER}, 2 repeated Member members",
    "StatusRequest": "",
    "StatusResponse": f"{_HEADER}, 2 string version, 3 int64 dbSize, 4 uint64 leader,"
    " 5 uint64 raftIndex, 6 uint64 raftTerm, 7 uint64 raftAppliedIndex, 8 repeated string errors,"
    " 9 int64 dbSizeInUse, 10 bool isLearner, 12 int64 dbSizeQuota",
    "AlarmRequest": "1 AlarmAction action, 2 uint64 memberID, 3 AlarmType alarm",
    "AlarmMember": "1 uint64 memberID, 2 AlarmType alarm",
    "AlarmResponse": f"{_HEADER}, 2 repeated AlarmMember alarms",
    "DefragmentRequest": "",
    "DefragmentResponse": _HEADER,
    "HashRequest": "",
    "HashResponse": f"{_HEADER}, 2 uint32 hash",
    "HashKVRequest": "1 int64 revision",
    "HashKVResponse": f"{_HEADER}, 2 uint32 hash, 3 int64 compact_revision, 4 int64 hash_revision",
    # Lock and Election
    "LockRequest": "1 bytes name, 2 int64 lease",
    "LockResponse": f"{_HEADER}, 2 bytes key",
    "UnlockRequest": "1 bytes key",
    "UnlockResponse": _HEADER,
    "LeaderKey": "1 bytes name, 2 bytes key, 3 int64 rev, 4 int64 lease",
    "CampaignRequest": "1 bytes name, 2 int64 lease, 3 bytes value",
    "CampaignResponse": f"{_HEADER}, 2 LeaderKey leader",
    "ProclaimRequest": "1 LeaderKey leader, 2 bytes value",
    "ProclaimResponse": _HEADER,
    "LeaderRequest": "1 bytes name",
    "LeaderResponse": f"{_HEADER}, 2 KeyValue kv",
    "ResignRequest": "1 LeaderKey leader",
    "ResignResponse": _HEADER,
    # gRPC's Health
    "HealthCheckRequest": "1 string service",
    "HealthCheckResponse": "1 ServingStatus status",
    "HealthListRequest": "",
    "HealthListEntry": "1 string key, 2 HealthCheckResponse value",  # how protobuf encodes a map
    "HealthListResponse": "1 repeated HealthListEntry statuses",
    # Auth
    "AuthStatusRequest": "",
    "AuthStatusResponse": f"{_HEADER}, 2 bool enabled, 3 uint64 authRevision",
    "AuthenticateRequest": "1 string name, 2 string password",
    "AuthenticateResponse": f"{_HEADER}, 2 string token",
}
"""The fields of each message. Each field is `NUMBER [repeated|oneof] TYPE NAME`. The `oneof` of a
message is named `choice`.
"""


def _add_field(message: descriptor_pb2.DescriptorProto, text: str) -> None:
    number, *label, kind, name = text.split()
    field = message.field.add(name=name, number=int(number))
    field.label = field.LABEL_REPEATED if label == ["repeated"] else field.LABEL_OPTIONAL

    if label == ["oneof"]:
        field.oneof_index = 0
        if not message.oneof_decl:
            message.oneof_decl.add(name="choice")

    if kind in _ENUMS:
        field.type = field.TYPE_ENUM
        field.type_name = f".etcdserverpb.{kind}.{kind}"
    elif kind in _MESSAGES:
        field.type = field.TYPE_MESSAGE
        field.type_name = f".etcdserverpb.{kind}"
    else:
        field.type = getattr(field, f"TYPE_{kind.upper()}")


def _classes() -> dict[str, Any]:
    file = descriptor_pb2.FileDescriptorProto(name="etcd", package="etcdserverpb", syntax="proto3")
    for name, values in _ENUMS.items():
        # Each enum is in a message of its own, because several have values with the same name.
        enum = file.message_type.add(name=name).enum_type.add(name=name)
        for number, value in enumerate(values.split()):
            enum.value.add(name=value, number=number)

    for name, fields in _MESSAGES.items():
        message = file.message_type.add(name=name)
        for field in filter(None, fields.split(",")):
            _add_field(message, field)

    pool = descriptor_pool.DescriptorPool()  # a program may have etcd's own classes too
    described = pool.AddSerializedFile(file.SerializeToString()).message_types_by_name
    return {name: message_factory.GetMessageClass(described[name]) for name in described}


pb: Final = SimpleNamespace(**_classes())
"""The protobuf classes of etcd's messages and enums, by name, as in `pb.PutRequest(key=b"a")` and
`pb.EventType.DELETE`.
"""
