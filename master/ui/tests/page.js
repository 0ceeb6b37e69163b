// Operates the pages of services and jobs in Chromium.
import assert from "node:assert/strict";
import axe from "axe-core";
import { chromium } from "playwright-core";
import { SECRET, TIMEOUT_MS } from "./cluster.js";

export const PHONE = { width: 360, height: 740 };
export const DESKTOP = { width: 1366, height: 800 };

export function launch() {
  return chromium.launch({
    executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium",
    args: ["--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
  });
}

/** Opens a page as a principal. `problems` collects its script errors and violations of the content security policy. */
export async function visit(browser, username, viewport, problems) {
  const page = await browser.newPage({ httpCredentials: { username, password: SECRET }, viewport, timezoneId: "UTC" });
  page.setDefaultTimeout(TIMEOUT_MS);
  page.on("pageerror", (error) => problems.push(error.message));
  page.on("console", (it) => /Content Security|Trusted/.test(it.text()) && problems.push(it.text()));
  const see = (text, scope = "main") => page.locator(scope).getByText(text).filter({ visible: true }).first().waitFor();
  const button = (name) => page.getByRole("button", { name, exact: true });
  const follow = (name) => page.locator("main").getByRole("link", { name, exact: true }).first().click();

  /** Fills in the fields of a change, and asks for its plan. */
  async function review(fields) {
    for (const [name, value] of Object.entries(fields)) await page.locator(`main [name=${name}]`).fill(value);
    await button("Review").click();
  }

  async function confirm() {
    await button("Confirm").click();
    await button("Confirm").waitFor({ state: "detached" });
  }

  /** Makes a change in a dialog. */
  async function change(label, fields) {
    await button(label).last().click();
    if (fields) await review(fields);
    await confirm();
  }

  /** Checks the width and the accessibility. With `SCREENSHOTS=DIR`, also saves a picture there. */
  async function checkLayout(name) {
    if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/${name}.png`, fullPage: true });
    assert.equal(await page.evaluate("document.documentElement.scrollWidth"), page.viewportSize().width, name);
    await page.evaluate(axe.source);
    const { violations } = await page.evaluate("axe.run({ resultTypes: ['violations'] })");
    const found = violations.flatMap(({ id, nodes }) => nodes.map((it) => `${name}: ${id}: ${it.html}`));
    assert.deepEqual(found, []);
  }

  return { page, see, button, follow, review, confirm, change, checkLayout };
}
