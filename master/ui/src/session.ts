// The page's half of a session. The other half is an HttpOnly cookie, and neither is of use alone.

const KEY = "session";

export function sessionKey(): string | null {
  return localStorage.getItem(KEY);
}

export function setSessionKey(key: string | null): void {
  if (key) localStorage.setItem(KEY, key);
  else localStorage.removeItem(KEY);
}

/** The master answers a request with this header so that the browser does not ask for a password. */
export function sessionHeader(): Record<string, string> {
  return { "Mesolith-Session": sessionKey() ?? "none" };
}
