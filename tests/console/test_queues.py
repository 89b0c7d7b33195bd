"""Queue groups and dead letters in a real browser."""

from playwright.sync_api import Page, expect

from audit import audit
from browsing import sign_in
from deployment import DEADLINE_SECONDS, Deployment, wait_until


def test_a_failed_job_is_found_and_retried(console: Page, cluster: Deployment) -> None:
    console.get_by_role("link", name="Queues", exact=True).click()
    console.get_by_role("link", name="Create queue").click()
    for label, text in [("Name", "letters"), ("Partitions", "1"), ("Max attempts", "0")]:
        console.get_by_label(label, exact=True).fill(text)
    console.get_by_role("button", name="Create queue").click()
    expect(console.get_by_role("alert")).to_contain_text("1000")
    audit(console)
    console.get_by_label("Max attempts", exact=True).fill("1")
    console.get_by_role("button", name="Create queue").click()
    expect(console.get_by_text("Created queue letters")).to_be_visible()
    cluster.cli("""queue send letters '{"to": "<b>nobody</b>"}'""")
    cluster.cli("queue receive letters -n 1 --exec 'echo \"<i>no such user</i>\" >&2; exit 1'")

    console.get_by_role("navigation", name="Sections").get_by_role("link", name="Queues").click()
    row = console.locator("tr[data-key=letters]")
    expect(row).to_contain_text("Failing")
    expect(row).to_contain_text("exit code 1")
    audit(console)
    row.get_by_role("link", name="letters", exact=True).click()
    console.get_by_role("link", name="letters/0@0").click()
    expect(console.get_by_role("group", name="Stack")).to_have_text("<i>no such user</i>")
    expect(console.locator("main")).to_contain_text("<b>nobody</b>")
    audit(console)
    console.get_by_role("button", name="Retry").click()
    expect(console.get_by_text("Retried job letters/0@0")).to_be_visible()
    cluster.cli("queue receive letters -n 1 --ack")
    expect(console.get_by_text("Finished", exact=True)).to_be_visible()
    cluster.cli("queue delete letters --yes")


def test_a_queue_whose_jobs_all_fail_shows_its_errors_only_to_readers(console: Page, cluster: Deployment) -> None:
    cluster.cli("queue create exports --partitions 3 --max-deliveries 20 --backoff-initial 2m")
    cluster.cli("produce exports", "secret-value\n" * 30)
    cluster.cli("queue receive exports -n 3 --reject 'secret-error <script>'")
    console.goto(f"{cluster.url()}groups/group?group=exports")
    expect(console.get_by_text("3 attempts failed, and none has succeeded since")).to_be_visible()
    expect(console.get_by_role("region", name="Frequent errors")).to_contain_text("secret-error <script>")
    audit(console)
    console.get_by_role("link", name="Edit", exact=True).click()
    console.get_by_label("Max attempts", exact=True).fill("7")
    audit(console)
    console.get_by_role("button", name="Edit queue").click()
    expect(console.get_by_role("status").first).to_contain_text("queue update --group exports --max-deliveries 7")

    token = cluster.cli("token create watcher").strip()
    for resource in ["group:exports", "topic:exports"]:
        cluster.cli(f"access grant watcher describe {resource}")
    console.get_by_role("button", name="Sign out").click()
    sign_in(console, cluster.url(), token)
    for path in ["queues", "groups/group?group=exports", "groups/explain?group=exports"]:
        console.goto(cluster.url() + path)
        expect(console.get_by_text("Failing", exact=True).first).to_be_visible()
        assert "secret-" not in console.content(), path
    cluster.cli("queue delete exports --yes")


def test_a_worker_receives_a_replayed_dead_letter(console: Page, cluster: Deployment) -> None:
    cluster.cli("topic create invoices -p 1")
    cluster.cli("produce invoices", "first\nsecond\n")
    for reason in ["jammed", "offline"]:
        cluster.cli(f"queue receive invoices -g invoicer --reject 'printer {reason}' -n 1")
    wait_until(lambda: cluster.cli("dead-letter list invoices -g invoicer").count("REJECTED") == 2)
    received = cluster.directory / "invoice"
    worker = cluster.spawn(f"queue receive invoices -g invoicer -n 1 --exec 'cat > {received}'")

    console.get_by_role("link", name="Dead letters").click()
    console.get_by_role("link", name="invoicer", exact=True).click()
    console.get_by_role("searchbox").fill("offline")
    console.keyboard.press("Enter")
    expect(console.locator("tbody tr")).to_have_count(1)
    console.get_by_role("link", name="1", exact=True).click()
    console.get_by_role("link", name="Replay", exact=True).click()
    console.get_by_label("Confirmation").fill("invoicer")
    console.get_by_role("button", name="Replay dead letters").dblclick()
    expect(console.get_by_text("Replayed 1 dead letter")).to_be_visible()
    assert worker.wait(DEADLINE_SECONDS) == 0
    assert received.read_text() == "second"

    console.get_by_role("link", name="Purge all").click()
    expect(console.get_by_text("This deletes 1 dead letter")).to_be_visible()
    cluster.cli(console.locator(".command code").inner_text().removeprefix("flotilla ") + " --yes")
    console.get_by_role("link", name="Back").click()
    expect(console.get_by_text("No dead letters")).to_be_visible()
    for topic in ["invoices", "invoices.invoicer.dlq"]:
        cluster.cli(f"topic delete {topic} --yes")


def test_a_scheduled_job_is_cancelled(console: Page, cluster: Deployment) -> None:
    cluster.cli("topic create reports -p 1")
    cluster.cli("queue create reports -g reporter --priority-by header:priority --fair-by key")
    console.goto(f"{cluster.url()}topics/schedules?topic=reports")
    console.get_by_role("link", name="Create schedule").click()
    for label, text in [("Name", "leap-day"), ("Cron expression", "0 25 29 2 *"), ("Key", "acme")]:
        console.get_by_label(label, exact=True).fill(text)
    console.get_by_role("button", name="Create schedule").click()
    expect(console.get_by_role("alert")).to_contain_text("25")
    console.get_by_label("Cron expression", exact=True).fill("0 3 29 2 *")
    console.get_by_role("button", name="Create schedule").click()
    console.get_by_role("link", name="Run now").click()
    console.get_by_role("button", name="Run schedule").click()
    expect(console.get_by_text("Ran schedule leap-day")).to_be_visible()
    audit(console)

    console.goto(f"{cluster.url()}groups/group?group=reporter")
    console.get_by_role("link", name="Jobs", exact=True).click()
    console.get_by_role("row", name="acme").get_by_role("link", name="Reschedule").click()
    console.get_by_label("Delay", exact=True).fill("2h")
    console.get_by_role("button", name="Show dry run").click()
    console.get_by_label("Confirmation").fill("reporter")
    console.get_by_role("button", name="Reschedule jobs").click()
    expect(console.get_by_role("row", name="acme")).to_contain_text("Delayed")
    audit(console)

    console.get_by_role("link", name="Cancel jobs").click()
    console.get_by_label("Key", exact=True).fill("acme")
    console.get_by_role("button", name="Show dry run").click()
    expect(console.get_by_text("This cancels 1 job")).to_be_visible()
    audit(console)
    console.get_by_label("Confirmation").fill("reporter")
    console.get_by_role("button", name="Cancel jobs").click()
    expect(console.get_by_text("Cancelled 1 job")).to_be_visible()
    cluster.cli("schedule delete leap-day")
    cluster.cli("topic delete reports --yes")


def test_the_depth_is_live_and_survives_a_dead_leader(console: Page, cluster: Deployment) -> None:
    cluster.cli("topic create thumbnails -p 6 --replication-factor 1")
    cluster.cli("queue create thumbnails -g resizer")
    console.goto(f"{cluster.url(1)}groups/group?group=resizer")
    for partition in range(6):
        cluster.cli(f"produce thumbnails -p {partition}", "image\n")
    available = console.locator(".depth-waiting .depth-count")
    expect(available).to_have_text("6")
    with cluster.killed(3):
        expect(available).to_contain_text("≥")
        lost = console.get_by_text("Unavailable", exact=True).count()
        expect(available).to_have_text(f"≥ {6 - lost}")
        audit(console)
    expect(available).to_have_text("6")
    cluster.cli("topic delete thumbnails --yes")
