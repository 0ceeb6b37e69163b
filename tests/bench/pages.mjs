// Visits one page of each kind that the web UI links to, for round_trips.py.
//
// For each page it prints the name, waits for a line on stdin, loads the page, and prints the failed requests on one line.
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { chromium } from "../../master/ui/node_modules/playwright-core/index.mjs";

/** A page counts as loaded once it has had no request for this long. It polls less often. */
const QUIET_MS = 400;
const LOAD_MS_MAX = 20_000;

const origin = new URL(process.argv[2]);
const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium",
  args: [`--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE ${origin.hostname}`, "--no-proxy-server"],
});
const extraHTTPHeaders = { Authorization: `Bearer ${process.env.MESOLITH_TOKEN}` };
const page = await browser.newPage({ ignoreHTTPSErrors: true, extraHTTPHeaders });
const input = createInterface({ input: process.stdin });
const lines = input[Symbol.asyncIterator]();

const pending = new Set();
const failures = [];
let activeAt = 0;
page.on("request", (request) => pending.add(request));
page.on("response", (response) => response.status() >= 500 && failures.push(`${response.status()} ${response.url()}`));
for (const event of ["requestfinished", "requestfailed"]) {
  page.on(event, (request) => {
    pending.delete(request);
    activeAt = performance.now();
  });
}

// Iterating over a map also visits the entries that are added meanwhile.
const targets = new Map([["(first load, with the assets)", "#/"]]);
for (const [name, fragment] of targets) {
  console.log(name);
  await lines.next();
  if (targets.size === 1) await page.goto(new URL("/ui/", origin).href);
  else await page.evaluate((hash) => (location.hash = hash), fragment);
  const began = (activeAt = performance.now());
  while ((pending.size > 0 || performance.now() - activeAt < QUIET_MS) && performance.now() - began < LOAD_MS_MAX) await sleep(20);
  console.log(failures.splice(0).join(", "));
  for (const link of await page.locator("a[href^='#/']").evaluateAll((all) => all.map((it) => it.getAttribute("href")))) {
    const [first, ...rest] = link.split("?")[0].slice(2).split("/");
    const kind = `/${[first, ...rest.map(() => "*")].join("/")}`;
    if (!targets.has(kind)) targets.set(kind, link);
  }
}
input.close();
await browser.close();
