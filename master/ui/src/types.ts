// Responses that several pages share. Numeric times are Unix milliseconds.

export type Ability = "audit" | "cluster" | "define" | "log" | "drain" | "reactivate" | "maintenance" | "teardown" | "quota" | "weight";

export interface Status {
  cluster?: string;
  version: string;
  leader?: string;
  masters: string[];
  principal?: string;
  /** Whether the page has its own sign-in form. */
  has_form?: boolean;
  /** With the namespaces that the principal operates. Null if services and jobs require a password that is still missing. */
  may?: (Record<Ability, boolean> & { namespaces: string[] }) | null;
  read_only: boolean;
  now: number;
}

export interface Page<T> {
  total: number;
  items: T[];
}

export interface Sample {
  index: number;
  time: number;
  /** CPUs, memory, disk and GPUs. */
  total: number[];
  allocated: number[];
  tasks: number;
  elected: number;
  failed_tasks: number;
  lost_agents: number;
}

export interface OnAgent {
  agent_id: string;
  hostname: string | null;
}

export interface OfFramework {
  framework_id: string;
  framework_name: string;
}

export interface Allocation {
  cpus: number;
  mem: number;
}

export interface Task extends OnAgent, OfFramework, Allocation {
  task_id: string;
  name: string;
  state: string;
  phase: string;
  role: string;
  executor_id: string;
  resources: string;
  launched: number;
  updated: number;
  kill_requested: number | null;
  health: string | null;
  health_message: string | null;
  ports: string;
  reason: string | null;
  message: string | null;
}

export type Fields = Record<string, string | number | string[]>;

export interface Incident {
  kind: string;
  object: "service" | "job" | "framework" | "host" | "cluster";
  name: string;
  summary: string;
  cause: string | null;
  principal: string | null;
  origin: string | null;
  reason: string | null;
  count: number;
  first: number;
  last: number;
  index: number | null;
  host: string | null;
  task_id: string | null;
  evidence: { source: string; lines: string[] }[];
  is_action?: boolean;
  is_description?: boolean;
  consequences?: Incident[];
  concurrent?: Incident[];
  timeline?: Incident[];
}

export interface IncidentReport {
  until: number;
  causes: Incident[];
  incidents: Incident[];
  conditions: Incident[];
  actions: Incident[];
  warnings: string[];
}
