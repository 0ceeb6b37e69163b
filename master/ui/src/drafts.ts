// Keeps the input of every form until it is submitted or discarded. It may have secrets, so it is stored only during a sign-in.

const KEY = "drafts";

export interface Draft {
  title: string;
  /** The page that has the form. */
  href: string;
  /** By the name of the field. */
  values: Record<string, string | boolean>;
  /** What the input is an edit of. */
  base?: unknown;
  principal?: string;
}

export const drafts = new Map<string, Draft>(JSON.parse(sessionStorage.getItem(KEY) ?? "[]"));
sessionStorage.removeItem(KEY);
/** The drafts whose forms are on the page. */
export const shown = new Set<string>();
let principal: string | undefined;
let isSigningIn = false;

export function announceDrafts(): void {
  dispatchEvent(new Event(KEY));
}

export function saveDraft(key: string, draft: Draft): void {
  drafts.set(key, { ...draft, principal });
}

export function discardDraft(key: string): void {
  if (drafts.delete(key)) announceDrafts();
}

/** Discards the drafts of other principals. */
export function setPrincipal(current?: string): void {
  principal = current;
  for (const [key, draft] of drafts) if (draft.principal && draft.principal !== current) drafts.delete(key);
}

/** Passes the drafts to the next page that this tab loads from the master. */
export function keepDuringSignIn(): void {
  if (drafts.size) sessionStorage.setItem(KEY, JSON.stringify([...drafts]));
  isSigningIn = true;
}

addEventListener("beforeunload", (event) => drafts.size > 0 && !isSigningIn && event.preventDefault());
// Back can return from the provider to this very page.
addEventListener("pageshow", ({ persisted }) => {
  if (!persisted) return;
  isSigningIn = false;
  sessionStorage.removeItem(KEY);
});
