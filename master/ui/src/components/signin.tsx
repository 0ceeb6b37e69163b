// Signs in with single sign-on, a token or a password, and signs out.
import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { type ApiError, send, useApi } from "../api";
import { drafts, keepDuringSignIn } from "../drafts";
import type { Authorization, CreatedToken, Methods } from "../responses";
import { sessionKey, setSessionKey } from "../session";
import { prose } from "./basics";

const PENDING = "sign-in";

type Pending = Authorization & { hash: string };

async function auth<T>(path: string, body: object, headers: Record<string, string> = {}): Promise<T> {
  const init = { method: "POST", headers: { "Content-Type": "application/json", ...headers }, body: JSON.stringify(body) };
  return (await send(`./api/auth/${path}`, init)).json();
}

const redirectUri = (): string => location.origin + location.pathname;

/** Loads the page again, so that nothing of the previous principal remains but its drafts, which no other one gets. */
function restart(key: string | null): void {
  setSessionKey(key);
  keepDuringSignIn();
  location.reload();
}

async function startSso(): Promise<void> {
  const started = await auth<Authorization>("sso/start", { redirectUri: redirectUri() });
  sessionStorage.setItem(PENDING, JSON.stringify({ ...started, hash: location.hash }));
  keepDuringSignIn();
  location.assign(started.url);
}

/** Returns whether the provider has just redirected to this page. */
export function isReturning(): boolean {
  return new URLSearchParams(location.search).has("state");
}

async function finishSso(): Promise<void> {
  const query = new URLSearchParams(location.search);
  const pending: Pending | null = JSON.parse(sessionStorage.getItem(PENDING) ?? "null");
  sessionStorage.removeItem(PENDING);
  history.replaceState(null, "", location.pathname + (pending?.hash ?? ""));
  if (!pending || pending.state !== query.get("state")) throw new Error("This sign-in was not started in this tab. Sign in again.");
  const code = query.get("code");
  if (!code) throw new Error(`The provider returned no code: ${query.get("error_description") ?? query.get("error")}`);
  const { nonce, verifier } = pending;
  restart((await auth<CreatedToken>("sso/finish", { code, nonce, verifier, redirectUri: redirectUri() })).token);
}

async function openSession(form: FormData): Promise<void> {
  const [name, secret] = [String(form.get("name") ?? ""), String(form.get("secret"))];
  const pair = btoa(String.fromCodePoint(...new TextEncoder().encode(`${name}:${secret}`)));
  if (!name && !/^mesolith_\w+$/.test(secret.trim())) throw new Error("This is not a token. A token starts with mesolith_.");
  // The earlier session would take precedence.
  setSessionKey(null);
  const headers = { Authorization: name ? `Basic ${pair}` : `Bearer ${secret.trim()}` };
  const session = await auth<CreatedToken>("sessions", {}, headers).catch((error: ApiError) => {
    throw name && error.status === 401 ? new Error("The name or the password is wrong.") : error;
  });
  restart(session.token);
}

export function SignOut(): VNode {
  const signOut = async (): Promise<void> => {
    if (drafts.size && !confirm("Sign out, and discard your unsaved input?")) return;
    drafts.clear();
    // Without the page's half, the cookie is of no use even if no master could revoke the session.
    await auth("logout", {}).catch(() => undefined);
    restart(null);
  };
  return <button onClick={signOut}>Sign out</button>;
}

/** `rejection` is the master's response to the page's current session. */
export function SignIn({ rejection }: { rejection?: ApiError }): VNode {
  const { data: methods, error: unavailable } = useApi<Methods>("/api/auth/methods", {}, false);
  const [state, setState] = useState<{ busy?: boolean; error?: string }>({ busy: isReturning() });
  const attempt = (step: () => Promise<void>): void => {
    setState({ busy: true });
    step().then(
      () => setState({}),
      (error: Error) => setState({ error: error.message }),
    );
  };
  useEffect(() => {
    document.title = "Sign in · Mesolith";
    if (isReturning()) attempt(finishSso);
  }, []);
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    attempt(() => openSession(new FormData(event.target as HTMLFormElement)));
  };
  const ended = rejection?.status === 401 ? "Your session has ended. Sign in again." : rejection?.message;
  const problem = state.error ?? unavailable?.message ?? (sessionKey() && !state.busy ? ended : undefined);
  return (
    <main class="signin stack">
      <h1>
        <img src="ui/icon.svg" alt="" />
        Sign in to Mesolith
      </h1>
      {problem && (
        <p class="notice bad" role="alert">
          {prose(problem)}
        </p>
      )}
      {drafts.size > 0 && <p class="notice info">Your unsaved input returns when you sign in again.</p>}
      {rejection?.status === 403 && <SignOut />}
      {methods?.hasSso && (
        <button class="primary" disabled={state.busy} onClick={() => attempt(startSso)}>
          Sign in with single sign-on
        </button>
      )}
      {methods && (
        <form class="stack" onSubmit={submit}>
          {methods.hasPasswords && (
            <label>
              Name, for a password
              <input name="name" autocomplete="username" />
            </label>
          )}
          <label>
            {methods.hasPasswords ? "Token or password" : "Token"}
            <input name="secret" type="password" autocomplete="current-password" required />
          </label>
          <button class={methods.hasSso ? "" : "primary"} disabled={state.busy}>
            Sign in
          </button>
          <small>
            An administrator creates a token with <code>mesolith token create NAME</code>.
          </small>
        </form>
      )}
    </main>
  );
}
