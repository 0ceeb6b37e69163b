// The application shell: navigation, theme, connection state and the timeline.
import { Fragment, render, type VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { POLL_MS, StatusContext, useApi } from "./api";
import { useMay } from "./components/action";
import { ClosedDrafts } from "./components/draft";
import { useIncidents } from "./components/incidents";
import { isReturning, SignIn, SignOut } from "./components/signin";
import { SPANS, Timeline } from "./components/timeline";
import { drafts, setPrincipal } from "./drafts";
import { CurrentPage, PAGES } from "./pages/routes";
import { link, route } from "./router";
import { sessionKey } from "./session";
import type { Sample, Status } from "./types";
import "./styles/base.css";
import "./styles/layout.css";
import "./styles/components.css";
import "./styles/timeline.css";
import "./styles/builtin.css";
import "./styles/changes.css";
import "./styles/deployment.css";
import "./styles/incidents.css";
import "./styles/signin.css";

const STATUS_TIMEOUT_MS = 10_000;
const prefersDark = matchMedia("(prefers-color-scheme: dark)");

/** While this page's master is down, moves the page to the first other master that responds. */
function useFailover(isDown: boolean, masters: string[]): void {
  useEffect(() => {
    if (!isDown) return;
    const probe = async (address: string): Promise<string> => {
      const origin = `${location.protocol}//${address}`;
      await fetch(`${origin}/health`, { mode: "no-cors", signal: AbortSignal.timeout(STATUS_TIMEOUT_MS) });
      return origin;
    };
    let timer = 0;
    let cancelled = false;
    const attempt = async (): Promise<void> => {
      const origin = await Promise.any(masters.slice(1).map(probe)).catch(() => undefined);
      if (cancelled) return;
      // Another master's page would lose what the user has typed.
      if (origin && !drafts.size && !document.querySelector("dialog[open]")) location.replace(`${origin}/${location.hash}`);
      else timer = setTimeout(attempt, POLL_MS);
    };
    // One more poll comes first, in case the failure was brief.
    timer = setTimeout(attempt, 1.5 * POLL_MS);
    return () => {
      cancelled = true;
      clearTimeout(timer);
    };
  }, [isDown]);
}

function Sidebar({ status, theme, signIn }: { status?: Status; theme: string; signIn: () => void }): VNode {
  const toggle = (): void => {
    localStorage.setItem("theme", theme === "dark" ? "light" : "dark");
    draw();
  };
  const [isOpen, setOpen] = useState(false);
  const may = useMay();
  const pages = PAGES.filter((it) => !it.needs || may(it.needs));
  return (
    <aside class={isOpen ? "" : "collapsed"}>
      <a class="brand" href={link([])}>
        <img src="ui/icon.svg" alt="" />
        <span>
          Mesolith<small>{status?.read_only ? "Read-only journal" : status?.cluster}</small>
        </span>
      </a>
      <button class="narrow" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
        Menu
      </button>
      <nav aria-label="Pages" onClick={() => setOpen(false)}>
        {pages.map(({ id, name, group, icon }) => (
          <Fragment key={id}>
            {group && <small>{group}</small>}
            <a href={link([id])} aria-current={id === (route().path[0] ?? "")}>
              <svg viewBox="0 0 16 16" aria-hidden="true">
                <path d={icon} />
              </svg>
              {name}
            </a>
          </Fragment>
        ))}
      </nav>
      <footer>
        {status?.principal && (
          <span>
            Signed in as <b>{status.principal}</b>
          </span>
        )}
        {status?.has_form && (sessionKey() ? <SignOut /> : <button onClick={signIn}>Sign in</button>)}
        <button onClick={toggle}>{theme === "dark" ? "Light" : "Dark"} theme</button>
        <span>
          {status?.version} · <a href="ui/licenses.txt">Licenses</a>
        </span>
      </footer>
    </aside>
  );
}

function App({ theme }: { theme: string }): VNode {
  const { data: status, error } = useApi<Status>("status", {}, true, STATUS_TIMEOUT_MS);
  useFailover(error?.status === 0, status?.masters ?? []);
  const [opened] = useState(Date.now);
  const now = status?.now ?? opened;
  const span = SPANS[route().query.span ?? ""];
  const since = span ? Math.floor((now - span) / 60_000) * 60_000 : 0;
  const { data: timeline } = useApi<{ items: Sample[]; complete: boolean; error: string | null }>("timeline", { since }, true);
  const samples = timeline?.items ?? [];
  const start = Math.max(since, samples[0]?.time ?? now);
  const period = { samples, start, end: Math.max(now, start + 1, samples.at(-1)?.time ?? 0) };
  // This reads the journal, so it is repeated only once a minute.
  const mayAudit = !!status && status.may?.audit !== false;
  const { data: report } = useIncidents({ evidence: "false", minute: Math.floor(now / 60_000) }, mayAudit);
  const [isSigningIn, setSigningIn] = useState(isReturning);
  if (isSigningIn || error?.status === 401 || (error?.status === 403 && sessionKey())) return <SignIn rejection={error} />;
  if (status) setPrincipal(status.principal);
  // Until the principal is known, a draft may be another one's.
  const isReady = !!status || !drafts.size;
  return (
    <StatusContext.Provider value={status}>
      <button class="skip" onClick={() => document.querySelector("main")?.focus()}>
        Skip to content
      </button>
      <Sidebar status={status} theme={theme} signIn={() => setSigningIn(true)} />
      <div class="content">
        <Timeline
          {...period}
          incidents={report?.incidents ?? []}
          readOnly={!!status?.read_only}
          note={timeline?.complete ? (timeline.error ?? undefined) : "Reading the history…"}
        />
        <main class="stack" tabIndex={-1}>
          {error && (
            <p class="notice warn" role="status">
              <b>Reconnecting.</b> {error.message} {drafts.size > 0 && "The page stays with this master while it has unsaved input."}
            </p>
          )}
          {!error && status && !status.leader && !status.read_only && (
            <p class="notice warn" role="status">
              <b>No leader is elected.</b> This is the last committed state, and actions are disabled.
            </p>
          )}
          {isReady && <ClosedDrafts />}
          {isReady && <CurrentPage key={route().path.join("/")} {...period} />}
        </main>
      </div>
    </StatusContext.Provider>
  );
}

function draw(): void {
  const theme = localStorage.getItem("theme") ?? (prefersDark.matches ? "dark" : "light");
  document.documentElement.dataset.theme = theme;
  render(<App theme={theme} />, document.body);
}

addEventListener("hashchange", ({ oldURL, newURL }) => {
  draw();
  if (oldURL.split("?")[0] !== newURL.split("?")[0]) scrollTo(0, 0);
});
addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.target instanceof HTMLInputElement || event.target instanceof HTMLTextAreaElement) return;
  event.preventDefault();
  document.querySelector<HTMLElement>("[type=search]")?.focus();
});
prefersDark.addEventListener("change", draw);
draw();
