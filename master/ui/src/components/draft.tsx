// The form that keeps its input as a draft, and the list of the drafts whose forms are closed.
import type { ComponentChildren, VNode } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { announceDrafts, discardDraft, drafts, saveDraft, shown } from "../drafts";
import { link, route } from "../router";
import { controls } from "./form";

/** Links to the present of this page, without its tab. It is also the key of a full-page form's draft. */
export function pageKey(): string {
  const { edit, group, release, name, namespace } = route().query;
  return link(route().path, { edit, group, release, name, namespace, at: null, span: null });
}

interface Props {
  /** The key of the draft. */
  id: string;
  title: string;
  base?: unknown;
  /** Keeps no choices, so that a dialog never opens with a risky option set. */
  isTextOnly?: boolean;
  submit: (form: HTMLFormElement) => void;
  children: ComponentChildren;
}

export function DraftForm({ id, title, base, isTextOnly, submit, children }: Props): VNode {
  const element = useRef<HTMLFormElement>(null);
  const kept = (): HTMLInputElement[] =>
    controls(element.current).filter((it) => !it.dataset.confirms && (!isTextOnly || it.type.startsWith("text")));
  useLayoutEffect(() => {
    const values = drafts.get(id)?.values ?? {};
    for (const control of kept().filter((it) => Object.hasOwn(values, it.name))) {
      const value = values[control.name];
      Object.assign(control, typeof value === "string" ? { value } : { checked: value });
      control.dispatchEvent(new Event("input"));
    }
    shown.add(id);
    announceDrafts();
    return () => {
      shown.delete(id);
      announceDrafts();
    };
  }, [id]);
  const onInput = ({ target }: Event): void => {
    const control = target as HTMLInputElement;
    control.ariaInvalid = null;
    if (!kept().includes(control)) return;
    // The other fields of a dialog show the present when it opens again.
    const typed = kept().filter((it) => !isTextOnly || it.value !== it.defaultValue);
    const values = Object.fromEntries(typed.map((it) => [it.name, it.type === "checkbox" ? it.checked : it.value]));
    saveDraft(id, { title, href: location.hash, values, base });
  };
  const onSubmit = (event: SubmitEvent): void => {
    event.preventDefault();
    submit(event.target as HTMLFormElement);
  };
  return (
    <form ref={element} class="stack" onInput={onInput} onSubmit={onSubmit}>
      {children}
    </form>
  );
}

export function ClosedDrafts(): VNode {
  const [, setChanges] = useState(0);
  useEffect(() => {
    const redraw = (): void => setChanges((count) => count + 1);
    addEventListener("drafts", redraw);
    redraw();
    return () => removeEventListener("drafts", redraw);
  }, []);
  const notices = [...drafts].map(
    ([key, { title, href }]) =>
      !shown.has(key) && (
        <p key={key} class="notice info path" role="status">
          <span>
            Your unsaved input returns when you open <a href={href}>{title}</a> again.
          </span>
          <button class="end" onClick={() => discardDraft(key)}>
            Discard
          </button>
        </p>
      ),
  );
  return <>{notices}</>;
}
