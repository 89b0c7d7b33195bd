"""Serves a job's status at /PARTITION/OFFSET, the position in its receipt. Usage: job_status.py TOPIC GROUP PORT"""

import json
import re
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import flotilla_client

CODES = {"unknown": 404, "expired": 410, "deleted": 410}


def _status(path: str) -> tuple[int, dict[str, object]]:
    if not (position := re.fullmatch(r"/([0-9]{1,4})/([0-9]{1,18})", path)):
        return 400, {"error": "expected /PARTITION/OFFSET"}
    try:
        job = client.get_job(topic, (int(position[1]), int(position[2])), group=group)
    except (flotilla_client.NotFoundError, flotilla_client.InvalidArgumentError) as error:
        return 404, {"state": "unknown", "error": error.message}
    except flotilla_client.FlotillaError as error:
        return 503, {"error": error.message}
    due = job.due and job.due.isoformat()
    return CODES.get(job.state, 200), {"state": job.state, "attempts": job.attempts, "error": job.last_error, "due": due}


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        code, body = _status(self.path)
        self.send_response(code)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())


topic, group, port = sys.argv[1:] if len(sys.argv) == 4 else sys.exit(__doc__)
with flotilla_client.connect() as client, ThreadingHTTPServer(("127.0.0.1", int(port)), _Handler) as server:
    print(f"listening on 127.0.0.1:{server.server_port}", flush=True)
    server.serve_forever()
