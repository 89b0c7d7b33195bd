"""Removes from a script's output what also differs between two Kafka clusters."""

import re

REPLACEMENTS = {
    r"/?127\.0\.0\.1(:\d+)?|localhost(:\d+)?": "HOST",
    r"(rdkafka-)?[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}": "ID",
    r"(?<![\w+/-])(?=[a-z-]*[A-Z0-9])(?=[A-Z_]*[a-z0-9])[\w+/-]{21}[AQgw](?![\w+/-])": "ID",
    r"\b1\d{12}\b(?<!17000000000\d\d)": "TIME",
    r'"logDir":"[^"]*"': '"logDir":"PATH"',
    r'"(size|totalBytes|usableBytes)":[1-9]\d*': r'"\1":N',
    r'"log_dirs":\[[^\]]*\]': '"log_dirs":[...]',
    r"\b(Epoch|LeaderId|LeaderEpoch|HighWatermark|MaxFollowerLag|MaxFollowerLagTimeMs):\s+-?\d+": r"\1: N",
    r"HOST\s+\(\d\)": "HOST (N)",
    r"\s+": " ",
}
# The values in these columns of a table depend on timing or placement.
VARIABLE_COLUMNS = {
    *("LEADER-EPOCH", "CURRENT-EPOCH", "TARGET-EPOCH", "GROUP-EPOCH", "TARGET-ASSIGNMENT-EPOCH"),
    *("Coordinator", "CoordinatorId", "ProducerId", "ProducerEpoch", "TransactionDurationMs", "LatestCoordinatorEpoch"),
    *("LogEndOffset", "Lag", "LastFetchTimestamp", "LastCaughtUpTimestamp", "Status", "DirectoryId"),
}
EXCEPTION = re.compile(r"\b(?!Execution|Completion|Runtime|AdminCommandFailed)([A-Z]\w+Exception)\b")


def normalize(status: int, output: str, pattern: re.Pattern[str]) -> str:
    """Returns the sorted lines that match the pattern. Of a failure, only the exception classes remain."""
    if status != 0 or EXCEPTION.search(output):
        return " ".join((f"exit {status}", *sorted(set(EXCEPTION.findall(output)))))
    lines = []
    for line in filter(pattern.search, mask_columns(output.splitlines())):
        for variable, replacement in REPLACEMENTS.items():
            line = re.sub(variable, replacement, line)
        lines.append(line.strip())
    return "\n".join(sorted(filter(None, lines)))


def mask_columns(lines: list[str]) -> list[str]:
    header: list[str] = []
    masked = []
    for line in lines:
        cells = line.split()
        if VARIABLE_COLUMNS.intersection(cells):
            header = cells
        elif len(cells) == len(header):
            cells = [
                "N" if name in VARIABLE_COLUMNS and cell != "-" else cell for name, cell in zip(header, cells, strict=True)
            ]
        masked.append(" ".join(cells) if header else line)
    return masked
