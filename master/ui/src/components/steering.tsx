// The buttons that change a service, and those that steer a running deployment.
import type { VNode } from "preact";
import { useApi, useCluster } from "../api";
import { megabytes } from "../format";
import type { Deployment, Releases, Service, Version, Volumes as VolumesResponse } from "../responses";
import { here, link } from "../router";
import { deploymentName, groupOf, groupPath, plural } from "../workloads";
import { ActionLink } from "./action";
import { Load } from "./basics";
import { Change, type Request } from "./change";
import { Field } from "./form";
import { RollBack } from "./releases";
import { RemovalEffects } from "./removal";

function change({ id, version }: Service, method: string, verb: string, body?: object): Request {
  return { method, path: `services${id}${verb}`, params: { ifVersion: `${id}@${version}` }, body };
}

export function DeploymentActions({ deployment, hasCanaries }: { deployment: Deployment; hasCanaries: boolean }): VNode {
  // A later change supersedes the deployment, so its id is the condition.
  const steer = (verb: string) => (): Request => ({ method: "POST", path: `deployments/${deployment.id}/${verb}` });
  const subject = deploymentName(deployment);
  const creates = deployment.actions.some((it) => it.action === "start");
  return (
    <>
      {hasCanaries && (
        <Change label="Promote" subject={subject} build={steer("promote")}>
          <p>The update continues beyond its canaries.</p>
        </Change>
      )}
      {!deployment.rollbackOf && (
        <Change label="Roll back" subject={subject} danger build={steer("rollback")}>
          <p>The deployment ends, and the earlier definitions return.{creates && " The services that it created are removed."}</p>
        </Change>
      )}
    </>
  );
}

/** Undoes a failed deployment that is still in place: its release, or else the definition of the service that failed. */
export function RollBackFailure({ deployment: { id, version, failedService, actions } }: { deployment: Deployment }): VNode | null {
  const failed = failedService ?? actions[0].service;
  const group = groupOf(failed);
  const service = useApi<Service>(`workloads/services${failed}`, {}, true).data;
  const { data, error } = useApi<Releases>(group && `workloads/releases/${groupPath(group)}`, {}, true);
  if (group && !data && !error) return null;
  const releases = data?.releases ?? [];
  if (releases[0]?.deploymentId === id) return releases.length > 1 ? <RollBack group={group} releases={releases} /> : null;
  const stable = service?.versions.filter((it) => it.stable && it.version < version).map((it) => it.version);
  const target = stable?.toSorted().at(-1);
  if (service?.version !== version || !target) return null;
  return (
    <Change label="Roll back" subject={failed} build={() => change(service, "POST", "/rollback", { version: target })}>
      <p>This deploys the last definition that was deployed completely.</p>
    </Change>
  );
}

function Volumes({ id }: { id: string }): VNode {
  return (
    <Load result={useCluster<VolumesResponse>("workloads/volumes")}>
      {({ volumes }) => (
        <ul>
          {volumes
            .filter((it) => it.service === id && !it.retained)
            .map((it, i) => (
              <li key={i}>
                <b>{it.name}</b> on {it.host}, {it.size === null ? "lost" : megabytes(it.size)}
              </li>
            ))}
        </ul>
      )}
    </Load>
  );
}

function Remove({ service }: { service: Service }): VNode {
  const { id, stateful, template } = service;
  const fields = !!template.volumes?.length && (
    <>
      <p>Its persistent volumes are retained, and a new service with this id takes them up:</p>
      <Volumes id={id} />
      <Field name="destroy" label={`To destroy them with their data instead, type ${id}`} confirms />
    </>
  );
  const build = ({ destroy }: Record<string, string>): Request => {
    if (destroy && destroy !== id) throw new Error(`Type ${id} to destroy the volumes, or nothing to retain them.`);
    const request = change(service, "DELETE", "");
    return { ...request, params: { ...request.params, destroyVolumes: destroy && "true" } };
  };
  return (
    <Change label="Remove" subject={id} danger fields={fields} build={build} done={() => location.assign(link(["services"]))}>
      <p>
        {plural(service.instances.length, "instance")} will stop, and the definition is deleted with its versions.
        {stateful && !fields && " The volumes of its group stay."}
      </p>
      <RemovalEffects id={id} />
    </Change>
  );
}

export function ServiceActions({ service }: { service: Service }): VNode | null {
  const { id, desired, perAgent } = service;
  const running = service.deployments.find((it) => it.id === service.deployment);
  if (!service.mayChange || service.state === "removing") return null;
  const count = <Field name="instances" label="Instances" parser="count" defaultValue={String(desired)} required />;
  return (
    <>
      {running && <DeploymentActions deployment={running} hasCanaries={service.state === "canary"} />}
      {!perAgent && (
        <Change
          label="Scale"
          subject={id}
          fields={count}
          build={(_, { instances }) => change(service, "POST", "/scale", { instances })}
        />
      )}
      <ActionLink href={here({ edit: 1 })}>Edit</ActionLink>
      <Change label="Restart" subject={id} build={() => change(service, "POST", "/restart")} />
      <Remove service={service} />
    </>
  );
}

export function DeployVersion({ service, version: { version } }: { service: Service; version: Version }): VNode {
  return (
    <Change label="Deploy this version" subject={service.id} build={() => change(service, "POST", "/rollback", { version })}>
      <p>This deploys that version's definition and number of instances. It differs from the present as follows.</p>
    </Change>
  );
}
