// Signs in through a real OIDC provider, from Chromium and from the CLI, on followers of a three-master cluster.
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { promisify } from "node:util";
import Provider from "oidc-provider";
import { chromium } from "playwright-core";
import { Cluster, freePort, MESOLITH, SECRET, TIMEOUT_MS, until } from "./cluster.js";

const CLIENT_SECRET = "secret-of-the-client";
const GROUPS = { ann: ["dev", "ops"], bob: ["dev"], eve: ["sales"] };
const cluster = new Cluster();
const env = { PATH: process.env.PATH, HOME: cluster.dir };
let browser, provider, followers, callbackPort;

const run = async (...words) => (await promisify(execFile)(MESOLITH, words, { env })).stdout;
const admin = (...words) => run(...words, `--master=${cluster.masters}`, `--credential=${cluster.dir}/credential`);
const whoami = async () => JSON.parse(await run("whoami", "--json"));

async function newPage() {
  const page = await (await browser.newContext()).newPage();
  page.setDefaultTimeout(TIMEOUT_MS);
  return page;
}

/** Fills in the provider's login and consent pages. */
async function authenticate(page, name) {
  await page.locator("[name=login]").fill(name);
  await page.locator("[name=password]").fill("any");
  await page.getByRole("button", { name: "Sign-in" }).click();
  await page.getByRole("button", { name: "Continue" }).click();
}

/** Starts `mesolith login`, and returns the URL that it prints and the promise of its exit code. */
async function startLogin(flags, variables = {}) {
  const child = spawn(MESOLITH, ["login", followers[0], "--context=demo", ...flags], { env: { ...env, ...variables } });
  let text = "";
  child.stderr.on("data", (it) => (text += it));
  const done = once(child, "close").then(([code]) => ({ code, text }));
  return { url: await until(() => text.match(/open (\S+)\s/)?.[1]), done };
}

before(async () => {
  browser = await chromium.launch({
    executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium",
    args: ["--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
  });
  await cluster.start();
  const leader = await cluster.leader();
  followers = cluster.masters.filter((it) => it !== leader);
  callbackPort = await freePort();
  const port = await freePort();
  const client = {
    client_id: "mesolith",
    client_secret: CLIENT_SECRET,
    grant_types: ["authorization_code", "urn:ietf:params:oauth:grant-type:device_code"],
    redirect_uris: [`http://127.0.0.1:${callbackPort}/callback`, ...cluster.masters.map((it) => `http://${it}/`)],
  };
  provider = new Provider(`http://127.0.0.1:${port}`, {
    clients: [client],
    claims: { email: ["email", "email_verified"], groups: ["groups"] },
    features: { deviceFlow: { enabled: true } },
    pkce: { required: () => true },
    findAccount: (_, sub) => ({
      accountId: sub,
      claims: () => ({ sub, email: `${sub}@example.org`, email_verified: true, groups: GROUPS[sub] }),
    }),
  }).listen(port, "127.0.0.1");
  writeFileSync(`${cluster.dir}/client-secret`, `${CLIENT_SECRET}\n`);
  const flags = ["--client-id=mesolith", `--client-secret-file=${cluster.dir}/client-secret`, "--allow-group=dev"];
  await assert.rejects(admin("sso", "configure", `--issuer=http://127.0.0.1:${callbackPort}`, ...flags), /cannot use the OIDC provider/);
  await until(() => admin("sso", "configure", `--issuer=http://127.0.0.1:${port}`, ...flags));
});

after(async () => {
  await browser?.close();
  provider?.close();
  await cluster.stop();
});

test("the web UI signs in with the provider, keeps its session from scripts and other sites, and signs out", async () => {
  await admin("namespace", "create", "shop", "--operator=group:ops");
  const page = await newPage();
  await page.goto(`http://${followers[0]}/#/agents`);
  await page.getByRole("button", { name: "single sign-on" }).click();
  await authenticate(page, "ann");
  await page.getByText("Signed in as sso:ann@example.org").waitFor();
  assert.equal(page.url(), `http://${followers[0]}/#/agents`);
  await page.goto(`http://${followers[0]}/#/create/job`);
  await page.locator("[name=command]").fill("typed");
  await admin("token", "revoke", "--principal=sso:ann@example.org");
  await page.getByRole("button", { name: "single sign-on" }).click();
  assert.equal(await page.locator("[name=command]").inputValue(), "typed");
  await page.getByRole("link", { name: "Cancel" }).click();

  const key = await page.evaluate('localStorage.getItem("session")');
  const cookie = (await page.context().cookies()).find((it) => key.includes(/^mesolith-(.+)/.exec(it.name)?.[1]));
  assert.deepEqual([cookie.httpOnly, cookie.sameSite], [true, "Strict"]);
  const Cookie = `${cookie.name}=${cookie.value}`;
  const status = async (headers) => (await fetch(`http://${followers[1]}/ui/api/status`, { headers })).status;
  await until(async () => (await status({ Cookie, "Mesolith-Session": key })) === 200);
  assert.equal(await status({ Cookie }), 401);
  assert.equal(await status({ "Mesolith-Session": key }), 401);

  await page.getByRole("button", { name: "Sign out" }).click();
  await page.getByRole("heading", { name: "Sign in to Mesolith" }).waitFor();
  await until(async () => (await status({ Cookie, "Mesolith-Session": key })) === 401);
  assert(!(await page.context().cookies()).some((it) => it.name === cookie.name));
});

test("the web UI signs in with a token or a password, and a revocation signs it out but keeps its input", async () => {
  const page = await newPage();
  await page.goto(`http://${followers[1]}/?code=forged&state=forged`);
  await page.getByRole("alert").getByText("not started in this tab").waitFor();
  const submit = async (name, secret) => {
    await page.locator("[name=name]").fill(name);
    await page.locator("[name=secret]").fill(secret);
    await page.getByRole("button", { name: "Sign in", exact: true }).click();
  };
  await submit("", await admin("token", "create", "carol"));
  await page.getByText("Signed in as carol").waitFor();
  await page.goto(`http://${followers[1]}/#/create/compose`);
  const file = page.locator("[name=file]");
  await file.fill("name: mine");
  const revoke = async () => {
    await admin("token", "revoke", "--principal=carol");
    await page.getByRole("alert").getByText("session has ended").waitFor();
  };
  await revoke();
  await submit("", await admin("token", "create", "carol"));
  assert.equal(await file.inputValue(), "name: mine");
  await revoke();
  await submit("ops", "wrong");
  await page.getByRole("alert").getByText("is wrong").waitFor();
  await submit("ops", SECRET);
  await page.getByText("Signed in as ops").waitFor();
  assert.deepEqual([await file.inputValue(), await page.evaluate("sessionStorage.length")], ["", 0]);
});

test("the CLI signs in with a redirect to the loopback interface, unless no group of the user is allowed", async () => {
  const login = async (name) => {
    const { url, done } = await startLogin(["--sso", `--callback-port=${callbackPort}`], { BROWSER: "true" });
    assert.equal((await fetch(`http://127.0.0.1:${callbackPort}/callback?code=x&state=forged`)).status, 404);
    const page = await newPage();
    await page.goto(url);
    await authenticate(page, name);
    await page.getByText("return to the terminal").waitFor();
    return done;
  };
  const refused = await login("eve");
  assert(refused.code === 1 && refused.text.includes("is in no group that may sign in"), refused.text);
  const { code, text } = await login("ann");
  assert.equal(code, 0, text);
  const { principal, groups, namespaces } = await until(() => whoami().then((it) => it.namespaces.shop && it));
  assert.deepEqual([principal, groups, namespaces], ["sso:ann@example.org", GROUPS.ann, { shop: "operator" }]);
});

test("the CLI signs in with a device code, and removing the provider ends the session", async () => {
  const { url, done } = await startLogin(["--sso"]);
  const page = await newPage();
  await page.goto(url);
  await page.getByRole("button", { name: "Continue" }).click();
  await authenticate(page, "bob");
  const { code, text } = await done;
  assert.equal(code, 0, text);
  assert.equal((await whoami()).principal, "sso:bob@example.org");
  await admin("sso", "remove");
  const rejection = await until(async () => (await whoami().catch((error) => error)).stderr);
  assert.match(rejection, /was revoked at .* `mesolith login --sso`/);
});

test("the masters' files have neither the client secret nor a token", () => {
  const { token } = JSON.parse(readFileSync(`${cluster.dir}/.config/mesolith/contexts.json`)).contexts.demo;
  const names = readdirSync(cluster.dir, { recursive: true }).filter((it) => /^(127\.|logs-)/.test(it));
  const files = names.map((it) => `${cluster.dir}/${it}`).filter((it) => statSync(it).isFile());
  const mentions = (text) => files.filter((it) => readFileSync(it).includes(text));
  assert.notDeepEqual(mentions("sso:bob@example.org"), []);
  assert.deepEqual([...mentions(CLIENT_SECRET), ...mentions(token.split("_")[2])], []);
});
