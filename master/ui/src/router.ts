// All view state lives in the URL fragment, so every view can be shared.

export type Params = Record<string, string | number | null | undefined | string[]>;

function decode(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}

export function route(): { path: string[]; query: Record<string, string | undefined> } {
  const [path, ...query] = location.hash.replace(/^#!?/, "").split("?");
  return { path: path.split("/").filter(Boolean).map(decode), query: Object.fromEntries(new URLSearchParams(query.join("?"))) };
}

export function encode(params: Params): string {
  const pairs = Object.entries(params).flatMap(([name, values]) => [values].flat().map((value) => [name, String(value ?? "")]));
  const text = new URLSearchParams(pairs.filter(([, value]) => value)).toString();
  return text && `?${text.replaceAll("%3A", ":")}`;
}

/** Links to another page at the selected moment. */
export function link(path: string[], params: Params = {}): string {
  const { at, span } = route().query;
  return `#/${path.map(encodeURIComponent).join("/")}${encode({ at, span, ...params })}`;
}

/** Links to the current page with some parameters changed. */
export function here(params: Params): string {
  return link(route().path, { ...route().query, ...params });
}

/** Changes parameters without adding a browser history entry. */
export function update(params: Params): void {
  location.replace(here(params));
}
