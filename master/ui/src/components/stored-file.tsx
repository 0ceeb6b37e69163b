// The Compose files that a release has stored. The master masks them for viewers, and returns no variable's value.
import type { VNode } from "preact";
import { type Result, useApi } from "../api";
import type { StoredSource } from "../responses";
import { link } from "../router";
import { groupPath } from "../workloads";
import { ActionLink } from "./action";
import { Card, Load } from "./basics";

export function useStoredSource(group: string, release?: number | string): Result<StoredSource> {
  return useApi<StoredSource>(`/api/workloads/compose/${groupPath(group)}`, { release }, false);
}

/** The link names the release, so that a later one does not replace the text while it is edited. */
export function editLink(group: string, release: number): string {
  return link(["create", "compose"], { group, release });
}

export function StoredVariables({ names }: { names: string[] }): VNode | null {
  return names.length ? (
    <p class="muted">
      Variables that are stored with the file: <code>{names.join(", ")}</code>
    </p>
  ) : null;
}

export function StoredFile({ group, release }: { group: string; release?: number | string }): VNode {
  return (
    <Load result={useStoredSource(group, release)} missing="No file is stored. The next deployment of a Compose file stores it.">
      {({ release, files, variables, redacted }) => (
        <div class="stack">
          {redacted && <p class="notice info">Values that may be secret are masked, because you can only view this application.</p>}
          {files.map(({ name, text }) => (
            <Card key={name} name={name} aside={`Release ${release}`}>
              <pre class="definition" tabIndex={0}>
                {text}
              </pre>
            </Card>
          ))}
          <StoredVariables names={variables} />
          <div class="end">{!redacted && <ActionLink href={editLink(group, release)}>Edit this file</ActionLink>}</div>
        </div>
      )}
    </Load>
  );
}
