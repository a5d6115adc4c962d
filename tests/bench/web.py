"""The web console: a simulated fleet, and with `measure` a real cloud."""

import statistics
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.fakes import fleet
from tests.lab import console
from tests.lab.clouds import given
from tests.web import CSS, Script, browsing

PAINT = "return performance.getEntriesByName('first-contentful-paint')[0]?.startTime"
POLL_SECONDS, WATCH_SECONDS = 0.7, 30


def timed(work, *arguments):
    began = time.monotonic()
    work(*arguments)
    return time.monotonic() - began


def watch(sessions, pages=("/overview",)):
    """Poll as an open page does, once for each session."""
    script, browsers = sessions[0], len(sessions)

    def poll(number):
        own = Script(script.url, script.http.verify)
        own.http.cookies, end = sessions[number].http.cookies, time.monotonic() + WATCH_SECONDS
        time.sleep(POLL_SECONDS * number / len(sessions))
        headers = {"HX-Request": "true", "X-Version": "", "X-Wait": "true"}
        while time.monotonic() < end:
            answer = own.ask("GET", pages[number % len(pages)], headers=headers)
            headers["X-Version"] = answer.headers["X-Version"]
            time.sleep(max(0, POLL_SECONDS - answer.elapsed.total_seconds()))

    with ThreadPoolExecutor(browsers) as pool:
        list(pool.map(poll, range(browsers)))


def simulated(directory):
    site = fleet.Fleet(300, 10_000, max_hosts=100)
    for disk in site.seen.storage["report"]["disks"]:
        disk["zone"] = site.seen.specs[disk["node"]].zone
    with fleet.serving(site, directory) as place:
        script = Script(*place, code=fleet.link())
        print(f"300 hosts, 10,000 VMs; reading all of it: {timed(script.get, '/overview'):.2f} s")
        empty = min(timed(script.ask, "GET", "/login") for _ in range(9))
        for page in ("overview", "vms", "vms?q=running+beta", "what-if", "what-if?target=zone:z1"):
            took = [
                timed(lambda p: script.ask("GET", f"/{p}").raise_for_status(), page)
                for _ in range(9)
            ]
            usual = statistics.median(took)
            print(f"/{page}: {usual:.2f} s, worst {max(took):.2f}, {usual / empty:.0f}x /login")


def cost(lab, host):
    """CPU seconds, and MB of RSS and PSS."""
    script = "cd /proc/$(systemctl show -P MainPID bob-web); cat stat smaps_rollup"
    words = lab.on(host, script).split()
    memory = (int(words[words.index(each) + 1]) * 1024 / 1e6 for each in ("Rss:", "Pss:"))
    return (int(words[13]) + int(words[14])) / 100, *memory


def sent(lab, host, *browsers):
    """Return the console's packets to Consul and to OpenStack, and its share of a core."""
    user = "$(stat -c %u /proc/$(systemctl show -P MainPID bob-web))"
    rules = "".join(f"meta skuid {user} tcp dport {port} counter; " for port in (8501, 8598))
    chain = f"chain out {{ type filter hook output priority 0; {rules}}}"
    lab.on(host, f'nft "table ip bench {{ {chain}; }}"')
    before = cost(lab, host)[0]
    seconds = timed(watch, *browsers)
    words = lab.on(host, "nft list table ip bench; nft delete table ip bench").split()
    packets = (int(words[n + 1]) / seconds for n, word in enumerate(words) if word == "packets")
    return *packets, (cost(lab, host)[0] - before) / seconds


def compare(lab, host):
    sessions = [console.operator(lab) for _ in range(20)]
    watch(sessions[:1])  # until the other pages' sources rest
    one = sent(lab, host, sessions[:1])
    print(f"1 browser: {one[2]:.1%} of a core")
    for pages in (("/overview",), ("/overview", "/vms", "/hosts", "/tasks", "/storage")):
        consul, openstack, cpu = (
            a / b for a, b in zip(sent(lab, host, sessions, pages), one, strict=True)
        )
        packets = f"Consul {consul:.2f}x, OpenStack {openstack:.2f}x"
        print(f"20 browsers on {len(pages)} pages: CPU {cpu:.2f}x (goal 2), {packets}")


def measure(cloud):
    lab, web = cloud.lab, console.find(cloud.lab)
    script = console.operator(lab)
    with tempfile.TemporaryDirectory() as profile, browsing(profile, web["urls"]) as browser:
        browser.log_in(web["link"])
        host = browser.visible(CSS, "#server").text
        for state, pause in (("in use", 0), ("after a pause", 70)):
            browser.open("about:blank")
            time.sleep(pause)
            browser.driver.execute_cdp_cmd("Network.clearBrowserCache", {})
            browser.open(f"{script.url}/overview")
            browser.visible(CSS, "#verdict")
            paint = browser._wait(lambda driver: driver.execute_script(PAINT), "a paint")
            print(f"first paint {state}: {paint / 1000:.2f} s (goal 1)")
        browser.go("alerts")
        took = []
        for number in range(9):
            time.sleep(1 + number / 7)
            script.act("silence", pattern=f"bench{number}", duration="30s")
            took.append(timed(browser.tells, f"bench{number}"))
        print(f"change on screen: {statistics.median(took):.1f} s, worst {max(took):.1f} (goal 2)")
        browser.tour("bench")
    compare(lab, host)
    time.sleep(60)
    before = cost(lab, host)[0]
    time.sleep(60)
    seconds, rss, pss = cost(lab, host)
    print(
        f"idle after use: RSS {rss:.0f} MB, PSS {pss:.0f}, {(seconds - before) / 60:.2%} of a core"
    )
    lab.on(host, "systemctl stop bob-web.service")
    print(f"the first request after a restart: {timed(script.ask, 'GET', '/overview'):.1f} s")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        simulated(Path(scratch))
    if ready := given():
        measure(ready)
