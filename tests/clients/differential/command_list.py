"""The arguments for each script kafka-NAME.sh.

`@` marks the place of the connection options if they are not first. Only lines that match the pattern after ` | ` are compared.
"""


def _move(*replicas: int) -> object:
    return {"version": 1, "partitions": [{"topic": "cli-moved", "partition": 0, "replicas": replicas}]}


FILES = {
    "topics.json": {"version": 1, "topics": [{"topic": "cli-moved"}]},
    "same.json": _move(1, 2, 3),
    "reordered.json": _move(2, 3, 1),
    "unknown-node.json": _move(1, 2, 9),
    "fewer.json": _move(2),
    "election.json": {"partitions": [{"topic": "cli-data", "partition": 0}]},
    "offsets.json": {"version": 1, "partitions": [{"topic": "cli-data", "partition": 0, "offset": 3}]},
}
_ALLOW = "--allow-principal User:cli"
_RESET = "--group cli-idle --topic cli-data --reset-offsets"
_USERS = "--entity-type users --entity-name cli"

COMMANDS = {
    "topics": {
        "create": "--create --topic cli --replica-assignment 1:2:3,2:3:1 --config retention.ms=60000",
        "create-existing": "--create --topic cli",
        "create-if-not-exists": "--create --topic cli --if-not-exists",
        "list": "--list --exclude-internal | ^cli",
        "describe": "--describe --topic cli | Partition:",
        "describe-summary": "--describe --topic cli --topics-with-overrides",
        "describe-unknown": "--describe --topic cli-unknown",
        "under-replicated": "--describe --under-replicated-partitions --topic cli",
        "unavailable": "--describe --unavailable-partitions --topic cli",
        "under-min-isr": "--describe --under-min-isr-partitions --topic cli",
        "at-min-isr": "--describe --at-min-isr-partitions --topic cli",
        "alter": "--alter --topic cli --partitions 3",
        "alter-fewer": "--alter --topic cli --partitions 1",
        "create-other": "--create --topic cli-deleted --partitions 2 --replication-factor 3",
        "delete": "--delete --topic cli-deleted",
        "delete-unknown": "--delete --topic cli-deleted",
    },
    "configs": {
        "topic/alter": "--alter --topic cli --add-config cleanup.policy=[compact,delete] --delete-config retention.ms",
        "topic/invalid": "--alter --topic cli --add-config retention.ms=x",
        "topic/describe": "--describe --topic cli",
        "topic/describe-all": r"--describe --topic cli --all | ^  (retention|segment)\.",
        "topic/describe-every": "--describe --entity-type topics | topic cli",
        "broker/describe": "--describe --broker 1 | ^Dynamic",
        "broker/describe-all": r"--describe --broker 1 --all | ^  (num.partitions|log.retention.\w+|message.max.bytes)=",
        "broker/alter": "--alter --broker 1 --add-config log.cleaner.threads=1",
        "broker/delete": "--alter --broker 1 --delete-config log.cleaner.threads",
        "broker-defaults/alter": "--alter --entity-type brokers --entity-default --add-config log.retention.ms=2592000000",
        "broker-defaults/describe": r"--describe --entity-type brokers --entity-default | ^Default|log\.",
        "broker-defaults/delete": "--alter --entity-type brokers --entity-default --delete-config log.retention.ms",
        "broker-logger/describe": "--describe --broker-logger 1 | ^Dynamic",
        "scram/add": f"--alter {_USERS} --add-config SCRAM-SHA-256=[password=secret]",
        "scram/add-second": f"--alter {_USERS} --add-config SCRAM-SHA-512=[iterations=8192,password=secret]",
        "scram/too-many-iterations": f"--alter {_USERS} --add-config SCRAM-SHA-512=[iterations=16385,password=secret]",
        "scram/delete": f"--alter {_USERS} --delete-config SCRAM-SHA-256",
        "scram/delete-again": f"--alter {_USERS} --delete-config SCRAM-SHA-256",
        "quota/add": f"--alter {_USERS} --add-config producer_byte_rate=1048576",
        "quota/add-second": f"--alter {_USERS} --add-config consumer_byte_rate=2097152",
        "quota/delete": f"--alter {_USERS} --delete-config producer_byte_rate",
        "quota/zero": f"--alter {_USERS} --add-config producer_byte_rate=0",
        "quota/fraction": f"--alter {_USERS} --add-config producer_byte_rate=1000.5",
        "quota/default": "--alter --user-defaults --add-config producer_byte_rate=1073741824",
        "user/describe": f"--describe {_USERS}",
        "user/describe-unknown": "--describe --user cli-unknown",
        "user/describe-default": "--describe --user-defaults",
        "user/describe-every": "--describe --entity-type users",
        "quota/delete-default": "--alter --user-defaults --delete-config producer_byte_rate",
        "quota/request-percentage": f"--alter {_USERS} --add-config request_percentage=50",
        "quota/mutation-rate": f"--alter {_USERS} --add-config controller_mutation_rate=50",
        "client/describe": "--describe --entity-type clients",
        "client/alter": "--alter --client cli --add-config producer_byte_rate=1048576",
        "client/alter-with-user": "--alter --user cli --client cli --add-config producer_byte_rate=1048576",
        "ip/describe": "--describe --entity-type ips",
        "ip/alter": "--alter --ip 127.0.0.9 --add-config connection_creation_rate=100",
        "group/alter": "--alter --group cli-consumer --add-config consumer.session.timeout.ms=50000",
        "group/describe": "--describe --group cli-consumer",
    },
    "acls": {
        "list-empty": "--list",
        "producer": f"--add {_ALLOW} --producer --topic cli --transactional-id cli --idempotent",
        "consumer": f"--add {_ALLOW} --consumer --topic cli- --group cli- --resource-pattern-type prefixed",
        "add-existing": f"--add {_ALLOW} --operation Write --topic cli",
        "wildcards": "--add --allow-principal User:* --operation Describe --topic *",
        "topic-operations": f"--add {_ALLOW} --topic cli-data --operation Alter --operation Delete --operation All",
        "config-operations": f"--add {_ALLOW} --topic cli-data --operation DescribeConfigs --operation AlterConfigs",
        "cluster": f"--add {_ALLOW} --cluster --operation Describe --operation Alter --operation Create",
        "list": "--list",
        "list-topic": "--list --topic cli",
        "list-match": "--list --topic cli-data --resource-pattern-type match",
        "list-any": "--list --topic cli- --resource-pattern-type any",
        "list-principal": "--list --principal User:*",
        "remove": f"--remove --force {_ALLOW} --producer --topic cli",
        "remove-resource": "--remove --force --topic cli-data",
        "list-remaining": "--list",
        "remove-wildcards": "--remove --force --topic *",
        "deny": "--add --deny-principal User:cli --operation Read --topic cli",
        "inexpressible/host": f"--add {_ALLOW} --allow-host 127.0.0.9 --operation Read --topic cli",
        "inexpressible/literal-star": f"--add {_ALLOW} --operation Read --group cli*",
        "inexpressible/principal-type": "--add --allow-principal Group:cli --operation Read --topic cli",
        "cluster-action": f"--add {_ALLOW} --cluster --operation ClusterAction",
        "inexpressible/delegation-token": f"--add {_ALLOW} --delegation-token cli --operation Describe",
        "inexpressible/user": f"--add {_ALLOW} --user-principal User:other --operation CreateTokens",
    },
    "get-offsets": {
        "latest": "--topic cli-data",
        **{
            time: f"--topic cli-data --time {time}" for time in ("earliest", "max-timestamp", "earliest-local", "latest-tiered")
        },
        "timestamp": "--topic cli-data --time 1700000000004",
        "after-the-end": "--topic cli-data --time 1700000000099",
        "partitions": "--topic-partitions cli:0-2",
    },
    "console-producer": {"keys": "--topic cli --sync --reader-property parse.key=true --reader-property key.separator=:"},
    "console-consumer": {
        "partition": "--topic cli-data --partition 0 --offset 8 --max-messages 2 --formatter-property print.timestamp=true",
        "group": "--topic cli-data --group cli-idle --from-beginning --max-messages 4",
    },
    "consumer-groups": {
        "list": "--list | ^cli",
        "list-state": "--list --state stable | ^cli|GROUP",
        "list-type": "--list --type | ^cli|GROUP",
        **{
            f"describe/{group}/{view}": f"--describe --group cli-{group} --{view.replace('-', ' --')}"
            for group in ("classic", "consumer", "idle")
            for view in ("offsets", "members", "state", "offsets-verbose", "members-verbose", "state-verbose")
        },
        "describe/unknown": "--describe --group cli-unknown",
        "reset/earliest": f"{_RESET} --to-earliest --dry-run",
        "reset/latest": f"{_RESET} --to-latest --execute",
        "reset/shift": f"{_RESET} --shift-by -3 --execute",
        "reset/offset": f"{_RESET} --to-offset 5 --execute",
        "reset/current": f"{_RESET} --to-current --dry-run --export",
        "reset/datetime": f"{_RESET} --to-datetime 2023-11-14T22:13:20.006Z --execute",
        "reset/duration": f"{_RESET} --by-duration PT1H --execute",
        "reset/active": "--group cli-classic --topic cli-data --reset-offsets --to-earliest --execute",
        "validate-regex": "--validate-regex cli.*",
        "delete-offsets/active": "--delete-offsets --group cli-classic --topic cli-data",
        "delete-offsets/idle": "--delete-offsets --group cli-idle --topic cli-data",
        "reset/again": f"{_RESET} --to-latest --execute",
        "delete/active": "--delete --group cli-classic",
        "delete/idle": "--delete --group cli-idle",
        "delete/unknown": "--delete --group cli-unknown",
    },
    "groups": {
        "list": "--list | ^cli|GROUP",
        "consumer": "--list --consumer | ^cli|GROUP",
        "type": "--list --group-type classic | ^cli|GROUP",
        "protocol": "--list --protocol consumer | ^cli|GROUP",
        "share": "--list --share",
        "streams": "--list --streams",
    },
    **{
        f"{kind}-groups": {
            "list": "--list",
            "describe": "--describe --group cli-unknown",
            "delete": "--delete --group cli-unknown",
            "delete-offsets": f"--delete-offsets --group cli-unknown {option} cli-data",
            "reset-offsets": f"--reset-offsets --group cli-unknown {option} cli-data --to-earliest --dry-run",
        }
        for kind, option in (("share", "--topic"), ("streams", "--input-topic"))
    },
    "transactions": {
        "list": "list | ^cli|^Transactional",
        "list-duration": "list --duration-filter 0 | ^cli|^Transactional",
        "list-pattern": "list --transactional-id-pattern cli.*",
        "describe": "describe --transactional-id cli-open",
        "describe-unknown": "describe --transactional-id cli-unknown",
        "describe-producers": "describe-producers --topic cli-open --partition 0",
        "find-hanging": "find-hanging --topic cli-open --partition 0",
        "abort": "abort --topic cli-open --partition 0 --start-offset 10",
        "force-terminate": "forceTerminateTransaction --transactionalId cli-open",
    },
    "log-dirs": {
        "topic": "--describe --topic-list cli-data",
        "broker": "--describe --topic-list cli-data --broker-list 2",
        "unknown-broker": "--describe --broker-list 9",
    },
    "leader-election": {
        "preferred": "--election-type preferred --topic cli-data --partition 0",
        "file": "--election-type preferred --path-to-json-file FILES/election.json",
        "unclean": "--election-type unclean --topic cli-data --partition 0",
        "unknown": "--election-type preferred --topic cli-unknown --partition 0",
        "all": "--election-type preferred --all-topic-partitions | cli-data",
    },
    "reassign-partitions": {
        "list": "--list",
        "generate": "--generate --topics-to-move-json-file FILES/topics.json --broker-list 1,2,3 | ^[A-Z]",
        **{
            f"{action}/{name}": f"--{action} --reassignment-json-file FILES/{name}.json"
            for name in ("same", "reordered")
            for action in ("execute", "verify", "cancel")
        },
        "execute/unknown-node": "--execute --reassignment-json-file FILES/unknown-node.json",
        "execute/fixed-factor": "--execute --reassignment-json-file FILES/fewer.json --disallow-replication-factor-change",
        "execute/throttle": "--execute --reassignment-json-file FILES/reordered.json --throttle 10000000",
        "verify/throttle": "--verify --reassignment-json-file FILES/reordered.json",
        "execute/fewer": "--execute --reassignment-json-file FILES/fewer.json",
    },
    "delete-records": {"file": "--offset-json-file FILES/offsets.json"},
    "streams-application-reset": {"input": "--application-id cli-streams --input-topics cli-data"},
    "metadata-quorum": {
        "status": "describe --status",
        "replication": "describe --replication",
        "remove-controller": "remove-controller --controller-id 9 --controller-directory-id AAAAAAAAQACAAAAAAAAAAQ",
    },
    "cluster": {
        "cluster-id": "cluster-id @",
        "list-endpoints": "list-endpoints @ | ^ID",
        "list-fenced": "list-endpoints @ --include-fenced-brokers | ^ID",
        "unregister": "unregister @ --id 9",
    },
    "broker-api-versions": {"brokers": " | ^[^\t ]", "apis": r" | \(\d+\)"},
    "features": {
        "describe": "describe",
        "upgrade": "upgrade --feature group.version=1 --dry-run",
        "downgrade": "downgrade --feature transaction.version=1 --dry-run",
        "disable": "disable --feature share.version --dry-run",
    },
    "client-metrics": {
        "alter": "--alter --name cli --metrics org.apache.kafka.producer. --interval 60000",
        "list": "--list",
        "describe": "--describe --name cli",
        "delete": "--delete --name cli",
    },
    "delegation-tokens": {
        "create": "--create --max-life-time-period -1",
        "describe": "--describe",
        "renew": "--renew --renew-time-period -1 --hmac AAAA",
        "expire": "--expire --expiry-time-period -1 --hmac AAAA",
    },
}
