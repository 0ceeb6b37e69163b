// Fetches and polls the master's API.
import { createContext } from "preact";
import { useEffect, useState } from "preact/hooks";
import type { InvalidField, Problem } from "./responses";
import { encode, type Params, route } from "./router";
import { sessionHeader } from "./session";
import type { Status } from "./types";

export const POLL_MS = 2000;
const COSTLY_SPACING = 10;
const READ_TIMEOUT_MS = 30_000;
export const StatusContext = createContext<Status | undefined>(undefined);

export class ApiError extends Error {
  /** Whether a running deployment is in the way. */
  readonly isLocked: boolean;
  readonly details: InvalidField[];

  /** `status` is 0 if there was no response. */
  constructor(
    readonly status: number,
    message: string,
    { code, details = [] }: Partial<Problem> = {},
  ) {
    super(message);
    this.isLocked = code === "locked";
    this.details = details;
  }
}

export interface Result<T> {
  data?: T;
  error?: ApiError;
  /** The parameters changed, and `data` still belongs to the previous ones. */
  loading: boolean;
}

/** The journal index of this page's last action. Reads bypass older cached states. */
let minIndex: string | null = null;

/** Resolves an endpoint of the UI's API or, with a leading slash, a classic endpoint. */
export function url(endpoint: string, params: Params): string {
  return `${endpoint.startsWith("/") ? "." : "ui/api/"}${endpoint}${encode(params)}`;
}

export async function send(target: string, init: RequestInit): Promise<Response> {
  const headers = { Accept: "application/json, application/problem+json", ...sessionHeader(), ...init.headers };
  const response = await fetch(target, { ...init, headers }).catch(() => {
    throw new ApiError(0, "Cannot reach the master.");
  });
  if (!response.ok) throw errorOf(response, await response.text());
  return response;
}

/** Reads an error. A proxy's has no code, nor has that of `replay ui`. */
function errorOf({ status, statusText }: Response, body: string): ApiError {
  try {
    const problem: Partial<Problem> = JSON.parse(body);
    if (problem.code === "locked") return new ApiError(status, "Another deployment has started. Review the change again.", problem);
    const details = problem.details?.map(({ path, errors }) => `${path}: ${errors.join(", ")}`).join("\n");
    return new ApiError(status, details || problem.message || statusText, problem);
  } catch {
    return new ApiError(status, body || statusText);
  }
}

/** Fetches an endpoint once. */
export async function get<T>(endpoint: string, params: Params): Promise<T> {
  return (await send(url(endpoint, params), { signal: AbortSignal.timeout(READ_TIMEOUT_MS) })).json();
}

/** Sends a change to the typed API. `path` is relative to it, and may have a query. A `Blob` is sent as it is. */
export async function request<T>(method: string, path: string, body?: object): Promise<T | undefined> {
  const headers = { "Content-Type": "application/json" };
  const encoded = body instanceof Blob ? body : body && JSON.stringify(body);
  const response = await send(`./api/workloads/${path}`, { method, headers, body: encoded });
  const text = await response.text();
  minIndex = response.headers.get("Mesolith-Index") ?? minIndex;
  refresh();
  return text ? JSON.parse(text) : undefined;
}

export async function post(endpoint: string, params: Params, body: object = {}): Promise<void> {
  const headers = { "Content-Type": "application/json" };
  const response = await send(url(endpoint, params), { method: "POST", headers, body: JSON.stringify(body) });
  minIndex = response.headers.get("Mesolith-Index");
  refresh();
}

/** Sends a v1 operator call. */
export function call(type: string, message: object): Promise<void> {
  return post("call", {}, { type, [type.toLowerCase()]: message });
}

export function refresh(): void {
  dispatchEvent(new Event("refresh"));
}

/**
 * Fetches an endpoint, polls it while the tab is visible, and retries transient errors. An empty endpoint is not fetched.
 * For a costly endpoint, `poll` is the shortest pause, which grows with the time of a response.
 */
export function useApi<T>(endpoint: string, params: Params, poll: boolean | number, timeoutMs = 120_000): Result<T> {
  const key = url(endpoint, params);
  const [state, setState] = useState<{ key?: string; data?: T; error?: ApiError }>({});
  useEffect(() => {
    if (!endpoint) return;
    let controller = new AbortController();
    let timer = 0;
    const cancel = (): void => {
      controller.abort();
      clearTimeout(timer);
    };
    const schedule = (pauseMs = POLL_MS): void => {
      timer = setTimeout(() => (document.hidden ? schedule() : load()), pauseMs);
    };
    const load = async (): Promise<void> => {
      cancel();
      const { signal } = (controller = new AbortController());
      const began = performance.now();
      try {
        const init = { signal: AbortSignal.any([signal, AbortSignal.timeout(timeoutMs)]) };
        // The leader serves the typed API, which is always current.
        const target = endpoint.startsWith("/api/workloads/") ? key : url(endpoint, { ...params, min_index: minIndex });
        const data = await (await send(target, init)).json();
        if (signal.aborted) return;
        setState({ key, data });
        if (poll) schedule(poll === true ? POLL_MS : Math.max(poll, COSTLY_SPACING * (performance.now() - began)));
      } catch (cause) {
        if (signal.aborted) return;
        const error = cause instanceof ApiError ? cause : new ApiError(0, "The response was interrupted.");
        const transient = error.status === 0 || error.status >= 429;
        setState((old) => ({ key, error, data: transient && old.key === key ? old.data : undefined }));
        if (transient || (poll && error.status !== 401)) schedule();
      }
    };
    load();
    addEventListener("refresh", load);
    return () => {
      cancel();
      removeEventListener("refresh", load);
    };
  }, [key, poll]);
  return { ...state, loading: state.key !== key };
}

/** Fetches cluster state at the selected moment. */
export function useCluster<T>(endpoint: string, params: Params = {}): Result<T> {
  const { at } = route().query;
  return useApi(endpoint, { ...params, at }, !at);
}
