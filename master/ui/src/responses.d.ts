// Generated from the route table by `UPDATE_GOLDEN=1 cargo test -p routes`. Do not edit.
export type Action = { action: ActionKind; service: string; };
export type ActionKind = "start" | "scale" | "restart" | "stop" | "unknown";
export type Administrators = { administrators: Array<string>; managed: boolean; };
export type AdoptedService = { id: string; running: number; stopped: number; };
export type Adoption = { services: Array<AdoptedService>; };
export type Amount = number;
export type Artifact = { cache?: boolean; destination?: string | null; executable?: boolean; extract?: boolean; uri: string; };
export type Attempt = {
  agentId: string;
  attempt: number;
  cpuSeconds: number | null;
  endedAt: string | null;
  exitCode: number | null;
  host: string | null;
  inOpenSlot?: boolean;
  index: number;
  launchedAt: string;
  message: string | null;
  peakMemoryBytes: number | null;
  retryAt: string | null;
  slotTaskId?: string | null;
  state: string | null;
  taskId: string;
};
export type Attempts = { attempts: Array<Attempt>; firstOpen: number; next: number | null; };
export type Authorization = { nonce: string; state: string; url: string; verifier: string; };
export type Autoscale = {
  cpus?: Amount | null;
  max: number;
  min: number;
  requests?: Amount | null;
  scaleDownAfter?: Seconds | null;
};
export type Backoff = { factor: number; initial: Seconds; maximum: Seconds; };
export type BackupDrill = { atMs: number; backupMs: number; failure: string | null; host: string; volume: string; };
export type BackupOverview = {
  backups: Array<VolumeBackup>;
  drills: Array<BackupDrill>;
  exposure?: string | null;
  intervalMs: number;
  isAppendOnly: boolean;
  isAppendOnlyUnknown: boolean;
  isEnabled: boolean;
  isPrunedExternally: boolean;
  isRehearsal: boolean;
  isStorageUnreadable: boolean;
  nowMs: number;
  repository: string | null;
  retentionMs: number;
  subjects: Array<BackupSubject>;
  transfers: Array<VolumeTransfer>;
  unprotected: Array<UnprotectedMount>;
  unrestorable: Array<string>;
};
export type BackupSubject = {
  failedMs: number | null;
  failure: string | null;
  host: string | null;
  isExcluded: boolean;
  isOnOwnDisk: boolean;
  isOverdue: boolean;
  lastMs: number | null;
  name: string;
  progress: string | null;
};
export type ClusterNetwork = {
  aliases?: Array<string>;
  allow?: Array<string>;
  exposed?: Array<number>;
  internal?: boolean;
  joins?: string | null;
  private?: boolean;
  published?: Array<PublishedPort>;
  segments?: Array<string>;
  shared?: Array<string>;
};
export type Command = { shell: string; }
  | { exec: { arguments?: Array<string>; argv0?: string | null; program: string; }; }
  | { entrypoint: Array<string>; };
export type ComposePlan = {
  effects?: Array<PlannedEffect>;
  fits: boolean;
  group: string;
  ignoredFields: Array<string>;
  jobs: Array<JobChange>;
  restores: number | null;
  secrets: Array<string>;
  services: Array<PlannedService>;
  snapshotAt: string | null;
  steps: Array<unknown>;
  version: string;
  warnings: Array<string>;
};
export type Composed = {
  deploymentId?: string | null;
  group: string;
  isNew: boolean;
  jobs?: Array<JobChange>;
  release: number | null;
  secrets: Array<string>;
  version?: string | null;
  warnings: Array<string>;
};
export type Condition = {
  cause: string;
  code: string;
  end: string | null;
  host: string | null;
  kind: string;
  object: string;
  owner: string | null;
  reasonCode: string | null;
  start: string | null;
  state: ConditionState;
};
export type ConditionState = "pending" | "open" | "clearing" | "ended" | "unknown";
export type Conditions = { conditions: Array<Condition>; };
export type Container = {
  artifacts?: Array<Artifact>;
  command?: Command;
  defaultArguments?: string | null;
  environment?: Record<string, Variable>;
  expandsHostname?: boolean;
  healthChecks?: Array<HealthCheck>;
  identity?: boolean;
  image?: Image | null;
  killGracePeriod?: Seconds | null;
  labels?: Record<string, string>;
  limits?: Limits | null;
  linux?: Linux | null;
  mounts?: Array<Mount>;
  name?: string | null;
  ports?: Array<Port>;
  postStart?: Array<Hook>;
  preStop?: Array<Hook>;
  printsDigest?: boolean;
  readinessChecks?: Array<ReadinessCheck>;
  requiredPaths?: Array<string>;
  resources: Resources;
  sharedPaths?: Array<string>;
  tty?: boolean;
  user?: string | null;
};
export type CreatedToken = {
  created: string;
  creator: string;
  description: string;
  expires: string;
  id: string;
  kind: string;
  parent: string | null;
  principal: string;
  state: string;
  token: string;
};
export type DataPath = {
  fault: string | null;
  freeInodes: number;
  freeMb: number;
  inodes: number;
  isSeparate: boolean;
  path: string;
  sizeMb: number;
};
export type Deployment = {
  actions: Array<Action>;
  author: string | null;
  cause: string | null;
  currentStep: number;
  endedAt: string | null;
  failedService: string | null;
  id: string;
  rollbackOf: string | null;
  state: DeploymentState;
  successor: string | null;
  totalSteps: number;
  version: string;
};
export type DeploymentProgress = {
  actions: Array<Action>;
  author: string | null;
  cause: string | null;
  currentStep: number;
  endedAt: string | null;
  failedService: string | null;
  id: string;
  pending: Array<ServiceSummary>;
  rollbackOf: string | null;
  state: DeploymentState;
  successor: string | null;
  totalSteps: number;
  version: string;
  warnings: Array<string>;
};
export type DeploymentState = "running" | "succeeded" | "failed" | "cancelled" | "rolled-back" | "superseded" | "unknown";
export type Deployments = { deployments: Array<Deployment>; };
export type DeviceFlow = { deviceCode: string; expiresSeconds: number; intervalSeconds: number; url: string; userCode: string; };
export type Disk = "root" | "path" | "mount";
export type Drain = { operation: string | null; waits: Array<OperationWait>; workloads: Array<DrainedWorkload>; };
export type DrainedWorkload = {
  count: number;
  name: string;
  reason: string | null;
  reasonCode: string | null;
  servingElsewhere: number;
  treatment: Treatment;
};
export type Empty = Record<string, unknown>;
export type Enrollment = {
  certificate?: string | null;
  chain?: string;
  masters: Array<string>;
  node?: NodeInfo | null;
  now_ms: number;
  trusted: string;
  version: string;
};
export type ErrorCode = "bad-request"
  | "unauthenticated"
  | "forbidden"
  | "unknown-route"
  | "not-found"
  | "method-not-allowed"
  | "conflict"
  | "locked"
  | "changed"
  | "too-large"
  | "invalid"
  | "too-many"
  | "bad-gateway"
  | "unavailable"
  | "outcome-unknown"
  | "unknown";
export type Explanation = { steps: Array<Step>; };
export type ExternalVolume = {
  driver: string;
  name: string;
  options?: Record<string, string>;
  shared?: boolean;
  size?: number | null;
};
export type FailedIndexes = { count: number; indexes: string; };
export type Failover = { maxLoss: Seconds; };
export type FailoverOutlook = {
  blocked: string | null;
  host: string | null;
  index: number | null;
  lossSeconds: number | null;
  savedAt: string | null;
  successor: string | null;
};
export type Failure = {
  appId: string;
  host: string;
  message: string;
  slaveId: string;
  state: string;
  taskId: string;
  timestamp: string;
  version: string;
};
export type FieldChange = { from: unknown; path: string; to: unknown; };
export type File = { digest?: string; metadata?: FileMetadata | null; mode: number; };
export type FileMetadata = { gid: number; link?: string | null; mtime: number; uid: number; };
export type FileOwner = { gid?: number | null; uid?: number | null; };
export type FrameworkGrant = { allowPlaintext: boolean; role: string; users: Array<string>; };
export type FrameworkGrants = { principals: Record<string, FrameworkGrant>; };
export type GroupVolume = {
  checkout?: string | null;
  exclusive?: boolean;
  group: string;
  host?: string | null;
  kind?: VolumeKind | null;
  name: string;
  noCopy?: boolean;
  origin?: string | null;
  prunes?: Array<string>;
  seed?: Record<string, File>;
  shared?: boolean;
  size: number;
  subpath?: string | null;
};
export type HealthCheck = {
  delay: Seconds;
  gracePeriod: Seconds;
  ignoresInformational?: boolean;
  interval: Seconds;
  maxFailures: number;
  probe: Probe;
  retries?: number | null;
  startInterval?: Seconds | null;
  timeout: Seconds;
};
export type Hook = {
  command: Array<string>;
  environment?: Record<string, string>;
  user?: string | null;
  workingDirectory?: string | null;
};
export type HostOverview = {
  address: string | null;
  isCurrent: boolean;
  isExpected: boolean;
  isSilent: boolean;
  mtu: number | null;
  name: string;
  problems: Array<string>;
  subnet: string | null;
};
export type HostPaths = { hosts: Array<string>; paths: Array<string>; };
export type HostRecord = {
  architecture: string;
  dataPaths: Array<DataPath>;
  hasKernelWireguard: boolean | null;
  kernel: string;
  memoryMb: number;
  ports: Array<number>;
  routes: Array<HostRoute>;
  shortfalls: Array<Shortfall>;
  swapMb: number;
  tools: Record<string, string>;
};
export type HostRoute = { interface: string; table: number | null; to: string; };
export type Identity = {
  administrator: boolean;
  groups: Array<string>;
  namespaces: Record<string, string>;
  principal: string | null;
  token: TokenInfo | null;
};
export type Image = {
  forcePull?: boolean;
  name: string;
  parameters?: Array<Parameter>;
  privileged?: boolean;
  pullSecret?: string | null;
  runtime?: Runtime;
};
export type Images = { images: Array<PushedImage>; };
export type IngressHost = {
  expiresAt: string | null;
  failure: string | null;
  issuer: string | null;
  name: string;
  namespace: string | null;
  ordering: boolean;
  retryAt: string | null;
};
export type IngressOverview = {
  acmeDirectory: string | null;
  authority: string | null;
  hosts: Array<IngressHost>;
  proxies: Array<Proxy>;
  services: Array<IngressService>;
  settings: IngressSettings;
};
export type IngressRoute = { endpoints: number; host: string; url: string; };
export type IngressService = { failing: string | null; id: string; routes: Array<IngressRoute>; traffic: Traffic; };
export type IngressSettings = {
  constraints: Array<string> | null;
  healthPath?: string | null;
  httpPort: number | null;
  httpsPort: number | null;
  proxyProtocol?: Array<string> | null;
  timeouts?: Record<string, number> | null;
  trustedProxies: Array<string> | null;
};
export type Instance = {
  adopted: boolean;
  agentId: string;
  host: string;
  id: string;
  index: number | null;
  launchedAt: string;
  outdated: boolean;
  ports: Array<number>;
  replica: number | null;
  state: InstanceState;
  stopCause: string | null;
  tasks: Array<InstanceTask>;
  version: string;
};
export type InstanceState = "staging"
  | "starting"
  | "serving"
  | "unhealthy"
  | "withdrawn"
  | "stopping"
  | "stopped"
  | "disconnected"
  | "unreachable"
  | "unknown";
export type InstanceTask = { cause: string | null; healthy: boolean | null; id: string; name: string; state: string | null; };
export type InvalidField = { errors: Array<string>; path: string; };
export type Ipc = { mode: IpcMode; shmSize?: number | null; };
export type IpcMode = "private" | "shareParent";
export type Job = {
  author: string | null;
  children: Array<string>;
  definedAt: string;
  definition: unknown;
  errors: number;
  frameworkId: string | null;
  hasDocument: boolean;
  latestRun: number;
  mayChange: boolean;
  missed: number;
  name: string;
  next: string | null;
  nextRuns: Array<string>;
  overlaps: number;
  parents: Array<string>;
  priority: number;
  queued: number;
  reason: string | null;
  reasonCode: string | null;
  runs: Array<Run>;
  satisfiedParents: Array<string>;
  schedule: string | null;
  skips: Array<Skip>;
  spec: JobDefinition;
  state: string;
  status: string;
  successes: number;
  suspended: boolean;
  template: Template;
  timeZone: string | null;
  usage: JobUsage;
};
export type JobAction = "created" | "updated" | "unchanged" | "unknown";
export type JobChange = {
  action: JobAction;
  evicts?: Array<Victim> | null;
  fitting?: number | null;
  forbidden?: string | null;
  launches?: number | null;
  name: string;
  nextRuns: Array<string>;
  unsatisfiable?: string | null;
  version?: string | null;
  warnings?: Array<string>;
};
export type JobChanges = { effects?: Array<PlannedEffect>; ignoredFields: Array<string>; jobs: Array<JobChange>; };
export type JobDefinition = {
  concurrentRuns?: number | null;
  count: number | null;
  endWithLeader?: boolean;
  gang?: boolean;
  latenessMs: number | null;
  maxFailures?: number | null;
  missed: Missed | null;
  name: string;
  noRetryExitCodes?: Array<number>;
  overlap: Overlap | null;
  parallelism: number | null;
  parameters?: Record<string, string | null>;
  parents: Array<string>;
  placement: Placement;
  preemptible?: boolean;
  retries: number;
  retryDelay: Seconds | null;
  retryFactor: number | null;
  schedule: Timetable | null;
  softError: boolean;
  suspended: boolean;
  template: Template;
  timeLimit: Seconds | null;
  unreachable: Seconds | null;
  values?: string | null;
};
export type JobSummary = {
  errors: number;
  latestRun: number;
  missed: number;
  name: string;
  next: string | null;
  overlaps: number;
  parents: Array<string>;
  priority: number;
  queued: number;
  runs: Array<Run>;
  schedule: string | null;
  state: string;
  status: string;
  successes: number;
  suspended: boolean;
  timeZone: string | null;
  usage: JobUsage;
};
export type JobUsage = { attempts: number; cpuSeconds: number; peakMemoryBytes: number; };
export type Jobs = { details?: Array<Job>; jobs: Array<JobSummary>; };
export type JoinToken = { expires_ms: number; id: string; role: Role; token?: string | null; };
export type KeptContainer = { host: string; replica: number; service: string; };
export type KeptCopies = { copies: Array<KeptCopy>; unlistedHosts: Array<string>; };
export type KeptCopy = {
  bytes: number | null;
  expiresMs: number | null;
  host: string;
  id: string;
  isDeleting: boolean;
  isIntact: boolean;
  keptMs: number;
  kind: string;
  path: string | null;
  transfer: number | null;
  volume: string;
};
export type Key = { active: boolean; id: string; missingOn: Array<string>; values: number; };
export type Keys = { keys: Array<Key>; };
export type Lifecycle = {
  autoscale?: Autoscale | null;
  failover?: Failover | null;
  homes?: Array<string> | null;
  keepsContainers?: boolean;
  members?: Members | null;
  monitor?: Seconds | null;
  restart?: Restart;
  retries?: number | null;
  rollback?: Pace | null;
  scratch?: Array<string>;
  step?: boolean;
  stopTimeout?: number | null;
  stopped?: boolean;
  waitsFor?: Array<Prerequisite>;
};
export type Limit = "unlimited" | { atMost: Amount; };
export type Limits = { cpus?: Limit | null; mem?: Limit | null; };
export type Linux = { ipc?: Ipc | null; seccomp?: Seccomp | null; };
export type Lock = { id: string; };
export type LogEntry = { host: string; stream: LogStream; task: string; text: string; time: number; workload: string; };
export type LogPage = {
  cursor: string;
  deletedUntil: Record<string, number>;
  entries: Array<LogEntry>;
  failures: Record<string, string>;
  frameworkId: string;
  hasMore: boolean;
  isCut: boolean;
  isKnown: boolean;
  missedBytes: number;
  removedHosts: Record<string, number>;
  time: number;
  unstoredTasks: Array<string>;
};
export type LogShipping = { headersSecret?: string | null; problems: Record<string, string>; url: string | null; };
export type LogStream = "stdout" | "stderr" | "access" | "error";
export type Member = { level: MemberLevel; name: string; };
export type MemberLevel = "viewer" | "operator" | "unknown";
export type Members = {
  independent?: boolean;
  maxDown?: number | null;
  mayStop?: Array<string>;
  ordered?: boolean;
  set?: string | null;
};
export type Methods = { authenticates: boolean; hasForm: boolean; hasPasswords: boolean; hasSso: boolean; };
export type Milestone = "started" | "deployed";
export type Missed = "skip" | "latest" | "all";
export type MissingUsage = { cause: string; hostname: string; };
export type Mount = {
  mode?: number | null;
  owner?: FileOwner | null;
  path: string;
  readOnly?: boolean;
  source: MountSource;
};
export type MountSource = { host: string; }
  | { volume: string; }
  | { scratch: string; }
  | { secret: string; }
  | { file: string; }
  | { directory: Record<string, File>; }
  | { external: ExternalVolume; }
  | { group: GroupVolume; };
export type NamedNetwork = { labels?: Record<string, string>; name: string; };
export type Namespace = {
  created: string;
  isolated: boolean;
  jobUsage: JobUsage;
  jobs: number;
  limits: Record<string, number>;
  members: Array<Member>;
  name: string;
  ports: Array<number>;
  services: number;
  shares: Array<SharedDirectory>;
  unconfined: Array<string>;
};
export type Namespaces = { namespaces: Array<Namespace>; };
export type Network = "host"
  | { bridge: { labels?: Record<string, string>; }; }
  | { named: Array<NamedNetwork>; }
  | { cluster: ClusterNetwork; };
export type NetworkOverview = {
  encryption: boolean;
  hosts: Array<HostOverview>;
  isAvailable: boolean;
  isDefault: boolean;
  isEncryptionOn?: boolean | null;
  range: string | null;
  services: Array<ServiceOverview>;
  unencryptedHosts: number;
};
export type NodeInfo = {
  agent: string | null;
  ca_generation: number;
  expires_ms: number;
  ip: string;
  is_probing: boolean;
  name: string;
  problems: Array<string>;
  quorum: string | null;
  release: string | null;
  role: Role;
};
export type Nodes = {
  ca_generation: number;
  ca_hash: string;
  certificate_lifetime_ms: number;
  is_rotating: boolean;
  nodes: Array<NodeInfo>;
};
export type ObservedHost = { agentId: string; name: string; record: HostRecord | null; };
export type Operation = {
  author: string | null;
  cause: string | null;
  done: Array<string>;
  endedAt: string | null;
  id: string;
  kind: string;
  plan: OperationPlan | null;
  reason: string | null;
  requestedAt: string;
  stage: string | null;
  state: OperationState;
  target: string;
  waits: Array<OperationWait>;
};
export type OperationPlan = { digest: string; effects: Array<PlannedEffect>; };
export type OperationState = "running" | "succeeded" | "failed" | "cancelled" | "superseded" | "unknown";
export type OperationWait = { blocked: boolean; code: string; text: string; };
export type Operations = { operations: Array<Operation>; };
export type Overlap = "skip" | "queue" | "replace" | "allow";
export type Pace = { batch: number; minimumReady: Seconds; stopsFirst: boolean; };
export type Parameter = { key: string; value: string; };
export type Placement = {
  avoidsReserved?: boolean;
  avoidsUnreserved?: boolean;
  constraints?: Array<Rule>;
  preferences?: Array<string>;
  priority?: number;
  role?: string | null;
};
export type Plan = {
  effects?: Array<PlannedEffect>;
  fits: boolean;
  ignoredFields: Array<string>;
  services: Array<PlannedService>;
  steps: Array<unknown>;
};
export type PlannedEffect = { disruptive: boolean; text: string; };
export type PlannedService = {
  action: ActionKind;
  changes: Array<FieldChange>;
  desired: number;
  destroysVolumes: boolean;
  evicts: Array<Victim>;
  fitting: number;
  forbidden?: string | null;
  id: string;
  launches: number;
  reason?: string | null;
  stops: number;
  version?: string | null;
  warnings: Array<string>;
};
export type Pod = { labels?: Record<string, string>; linux?: Linux | null; resources: Resources; };
export type Polled = { session: CreatedToken | null; slowDown: boolean; };
export type Port = {
  container?: number | null;
  host?: number | null;
  labels?: Record<string, string>;
  name?: string | null;
  networks?: Array<string>;
  protocols: Array<string>;
  service?: number | null;
};
export type PortReference = { index: number; } | { number: number; };
export type PreemptibleRole = { priority: number; role: string; };
export type Preemption = { evictions: Array<Victim>; roles: Array<PreemptibleRole>; };
export type Prerequisite = { service: string; until: Milestone; };
export type Probe = { command: Command; }
  | {
  http: {
    from?: Vantage;
    host?: string | null;
    ipv6?: boolean;
    path: string;
    port: PortReference;
    tls?: boolean;
  };
}
  | { tcp: { from?: Vantage; ipv6?: boolean; port: PortReference; }; }
  | { image: { retries?: number | null; }; };
export type Problem = { code: ErrorCode; deployments: Array<Lock>; details: Array<InvalidField>; message: string; };
export type ProjectRecords = { homes: Record<string, HostPaths>; images: Record<string, string>; isolated: boolean; };
export type Proxy = { connections: number; hostname: string; ports: Array<number>; problems: Array<string>; };
export type PublishedPort = { loopback?: boolean; port: number; protocol?: Transport; slot?: number | null; target: number; };
export type Pushed = { architectures: Array<string>; hosts: number; missing: Array<string>; };
export type PushedImage = {
  bytes: number;
  hosts: number;
  id: string;
  layers: number;
  name: string;
  pushedAt: string;
  reference: string;
  tag: string | null;
  usedBy: Array<string>;
};
export type Queue = { entries: Array<QueueEntry>; total: number; };
export type QueueCause = "starting"
  | "resources"
  | "held"
  | "quota"
  | "unsatisfiable"
  | "turn"
  | "concurrency"
  | "backoff"
  | "constraint"
  | "agents"
  | "unknown";
export type QueueEntry = {
  cause: QueueCause;
  expectedStart: string | null;
  gang: boolean;
  heldOn: Array<string>;
  kind: QueueKind;
  name: string;
  position: number;
  priority: number;
  reason: string;
  replacement: boolean;
  resources: TaskResources;
  role: string;
  run: number | null;
  since: string;
  tasks: number;
  timeLimit: number | null;
};
export type QueueKind = "service" | "job" | "unknown";
export type ReadinessCheck = {
  interval: Seconds;
  name: string;
  path: string;
  port: string;
  preservesResponse?: boolean;
  statuses: Array<number>;
  timeout: Seconds;
  tls?: boolean;
};
export type RecoveryKey = { key: string; };
export type Release = {
  author: string | null;
  current: boolean;
  deploymentId: string | null;
  detail: string | null;
  endedAt: string | null;
  hasSource: boolean;
  inPlace: boolean;
  jobs: Array<string>;
  kind: ReleaseKind;
  number: number;
  requestedAt: string;
  restores: number | null;
  services: Array<ReleasedService>;
  snapshotAt: string | null;
  state: ReleaseState;
  withData: boolean;
};
export type ReleaseKind = "up" | "rollback" | "found" | "unknown";
export type ReleasePlan = {
  effects?: Array<PlannedEffect>;
  fits: boolean;
  ignoredFields: Array<string>;
  jobs: Array<JobChange>;
  restores: number | null;
  services: Array<PlannedService>;
  snapshotAt: string | null;
  steps: Array<unknown>;
  version: string;
};
export type ReleaseState = "waiting"
  | "saving"
  | "stopping"
  | "restoring"
  | "deploying"
  | "succeeded"
  | "failed"
  | "superseded"
  | "cancelled"
  | "unknown";
export type ReleasedService = {
  files: number;
  id: string;
  image: string | null;
  names: Array<string>;
  secrets: Record<string, string>;
  version: string;
};
export type Releases = { releases: Array<Release>; };
export type Resources = { cpus: Amount; disk?: Amount; gpus?: number; mem: Amount; networkBandwidth?: Amount; };
export type Restart = "always" | "never" | "onFailure";
export type RestoredAccess = { grants: Array<RestoredGrant>; isUnconfirmed: boolean; };
export type RestoredGrant = { access: string; holder: string; revocation: string; };
export type Role = "master" | "agent";
export type Route = {
  allowFrom?: Array<string>;
  allowHttp?: boolean;
  canaryPercent?: number | null;
  compress?: boolean;
  denyFrom?: Array<string>;
  errorPage?: string | null;
  hold?: Seconds | null;
  host: string;
  hsts?: Seconds | null;
  password?: string | null;
  path?: string | null;
  port?: string | null;
  protocol?: RouteProtocol;
  redirect?: string | null;
  redirectExact?: boolean;
  sticky?: Sticky | null;
  stripPrefix?: boolean;
  timeout?: Seconds | null;
};
export type RouteProtocol = "http" | "h2c";
export type Rule = { field: string; operator: string; value?: string | null; };
export type Run = {
  arguments?: string | null;
  cause: RunCause;
  count: number;
  due: string;
  endedAt: string | null;
  failed: number;
  failedIndexes?: string | null;
  imageDigest?: string | null;
  interrupted?: boolean;
  number: number;
  parameters?: Record<string, string>;
  repeats?: number | null;
  round?: Record<string, number>;
  running: number;
  size: number;
  startedAt: string | null;
  state: RunState;
  succeeded: number;
  tasks?: Array<Attempt> | null;
  usage: JobUsage;
};
export type RunCause = "schedule" | "parents" | "manual" | "unknown";
export type RunDetail = {
  arguments?: string | null;
  cause: RunCause;
  count: number;
  due: string;
  endedAt: string | null;
  failed: number;
  failedIndexes?: string | null;
  frameworkId: string | null;
  imageDigest?: string | null;
  interrupted?: boolean;
  job: string;
  number: number;
  parameters?: Record<string, string>;
  reason: string | null;
  reasonCode: string | null;
  repeats?: number | null;
  round?: Record<string, number>;
  running: number;
  size: number;
  slots: Record<string, string>;
  spec: JobDefinition | null;
  startedAt: string | null;
  state: RunState;
  succeeded: number;
  tasks?: Array<Attempt> | null;
  usage: JobUsage;
};
export type RunState = "waiting"
  | "running"
  | "retrying"
  | "stopping"
  | "succeeded"
  | "failed"
  | "cancelled"
  | "replaced"
  | "unknown";
export type Runs = { next: number | null; runs: Array<Run>; };
export type Runtime = "mesos" | "docker";
export type Seccomp = { profile?: string | null; unconfined?: boolean; };
export type Seconds = number;
export type Secret = {
  changedAt: string;
  jobs: Array<string>;
  name: string;
  outdatedServices: Array<string>;
  services: Array<string>;
  version: string;
};
export type Secrets = { secrets: Array<Secret>; };
export type Service = {
  address: string | null;
  completed: number;
  definition: unknown;
  deployment: string | null;
  deployments: Array<Deployment>;
  desired: number;
  evacuating: number;
  failover: Array<FailoverOutlook>;
  frameworkId: string | null;
  hasDocument: boolean;
  hasStaleFiles: boolean | null;
  id: string;
  image: string | null;
  instances: Array<Instance>;
  kind: ServiceKind;
  lastExit: string | null;
  lastFailure: Failure | null;
  lastScaling: string | null;
  mayChange: boolean;
  perAgent: boolean;
  priority: number;
  queued: boolean;
  reason: string | null;
  reasonCode: string | null;
  role: string;
  running: number;
  serving: number;
  skippedEdits: Array<string>;
  spec: ServiceDefinition;
  staged: number;
  state: ServiceState;
  stateful: boolean;
  step: boolean;
  stopping: number;
  template: Template;
  unhealthy: number;
  unkeptHosts: Array<string>;
  updateFailure: string | null;
  updated: number;
  version: string;
  versions: Array<Version>;
  waiting: number;
};
export type ServiceDefinition = {
  backoff?: Backoff;
  dependencies?: Array<string>;
  id: string;
  instances?: number | null;
  lifecycle?: Lifecycle;
  perAgent?: boolean;
  placement?: Placement;
  stopsOldestFirst?: boolean;
  template: Template;
  unreachable?: Unreachable | null;
  update?: Update;
};
export type ServiceKind = "app" | "pod" | "unknown";
export type ServiceOverview = {
  address: string | null;
  blocked: Array<string>;
  endpoints: Array<string>;
  id: string;
  published: Array<string>;
};
export type ServiceState = "healthy"
  | "degraded"
  | "down"
  | "failed"
  | "suspended"
  | "deploying"
  | "canary"
  | "removing"
  | "completed"
  | "unknown";
export type ServiceSummary = {
  completed: number;
  deployment: string | null;
  desired: number;
  evacuating: number;
  id: string;
  image: string | null;
  kind: ServiceKind;
  lastExit: string | null;
  lastFailure: Failure | null;
  perAgent: boolean;
  priority: number;
  queued: boolean;
  reason: string | null;
  reasonCode: string | null;
  role: string;
  running: number;
  serving: number;
  staged: number;
  state: ServiceState;
  stateful: boolean;
  step: boolean;
  stopping: number;
  unhealthy: number;
  unkeptHosts: Array<string>;
  updateFailure: string | null;
  updated: number;
  version: string;
  waiting: number;
};
export type Services = { details?: Array<Service>; services: Array<ServiceSummary>; };
export type SharedDirectory = { path: string; readOnly: boolean; };
export type Shortfall = { offered: number; resource: string; };
export type Skip = { cause: SkipCause; count: number; first: string; };
export type SkipCause = "overlap" | "missed" | "unknown";
export type SourceFile = { name: string; text: string; };
export type SsoSettings = {
  allowHttp?: boolean;
  allowedGroups: Array<string>;
  ca: string | null;
  clientId: string;
  clientSecret: string | null;
  groupsClaim: string | null;
  issuer: string;
  scopes: Array<string>;
  sessionSeconds: number | null;
  trustUnverifiedEmail?: boolean | null;
  usernameClaim: string | null;
};
export type Started = { deploymentId: string; version: string; };
export type StartedOperation = { operation: string; };
export type StartedRelease = { deploymentId?: string | null; isNew: boolean; release: number | null; version?: string | null; };
export type StartedRun = { run: number; unsatisfiable?: string | null; };
export type StartedTransfers = {
  atMs: number;
  digest?: string | null;
  effects?: Array<string>;
  operation?: string | null;
  skipped: Array<string>;
  transfers: Array<VolumeTransfer>;
};
export type Step = { detail: string; ok: boolean; subject: string; };
export type Sticky = "cookie" | "address";
export type StoredSource = {
  files: Array<SourceFile>;
  name: string;
  namespace: string | null;
  redacted: boolean;
  release: number;
  strict: boolean;
  variables: Array<string>;
};
export type TaskResources = { cpus: number; disk: number; gpus: number; mem: number; };
export type Template = {
  containers: Array<Container>;
  network?: Network;
  pod?: Pod | null;
  routes?: Array<Route>;
  volumes?: Array<Volume>;
};
export type Timetable = { expression: string; timeZone?: string | null; };
export type TokenInfo = {
  created: string;
  creator: string;
  description: string;
  expires: string;
  id: string;
  kind: string;
  parent: string | null;
  principal: string;
  state: string;
};
export type Tokens = { tokens: Array<TokenInfo>; };
export type Traffic = { errors: number; p50Ms: number | null; p99Ms: number | null; requests: number; };
export type Transport = "tcp" | "udp";
export type Treatment = "stop" | "restart" | "replace" | "finish" | "stop-last" | "unknown";
export type Undefined = { id: string; kind: WorkloadKind; tasks: Array<string>; volumes: number; };
export type UndefinedWorkloads = { workloads: Array<Undefined>; };
export type UnprotectedMount = { path: string; reason: string; workload: string; };
export type Unreachable = "keep" | { replace: { after: Seconds; expungeAfter: Seconds; }; };
export type Update = {
  autoRollback: boolean;
  canaries: number;
  deadline: Seconds | null;
  labelsInPlace: boolean;
  maximumSurge: number | null;
  minimumHealthy: number | null;
  minimumReady: Seconds | null;
  withdrawal: Seconds | null;
};
export type UploadedFiles = { digests: Array<string>; };
export type UsageHistory = {
  missing: Array<MissingUsage>;
  series: Array<UsageSeries>;
  since: number;
  stepMs: number;
  truncated: boolean;
  until: number;
};
export type UsageReservation = { cpus: number; instances: number; memoryBytes: number; };
export type UsageSample = {
  cpus: number | null;
  cpusPerInstance: number | null;
  diskBytes: number | null;
  errors: number;
  measuredSeconds: number;
  memoryBytes: number | null;
  memoryLimitBytes: number;
  memoryPeakBytes: number;
  oomKills: number;
  requests: number;
  throttled: number | null;
  time: number;
};
export type UsageSeries = {
  framework: string;
  frameworkId: string;
  hostname: string;
  instance: string;
  reserved: UsageReservation | null;
  samples: Array<UsageSample>;
  workload: string;
};
export type Vantage = "container" | "client";
export type Variable = string | { secret: string; };
export type Version = {
  author: string | null;
  changes: Array<FieldChange> | null;
  images: Array<string>;
  restarted: boolean;
  stable: boolean;
  version: string;
};
export type Victim = {
  agentId: string;
  at: string;
  claimant: string;
  frameworkId: string | null;
  message: string;
  priority: number;
  role: string;
  taskId: string;
};
export type Volume = { constraints?: Array<Rule>; disk?: Disk; maxSize?: number | null; name: string; size: number; };
export type Volume2 = {
  agentId: string;
  copy: string | null;
  generation: number | null;
  host: string;
  index: number | null;
  instance: string;
  kind: VolumeKind | null;
  name: string;
  origin: string | null;
  owner: string | null;
  persistenceId: string | null;
  retained: boolean;
  role: string;
  service: string;
  shared: boolean;
  size: number | null;
  state: VolumeState;
};
export type VolumeBackup = { atMs: number; bytes: number; snapshot: string; volumes: Array<string>; };
export type VolumeKind = "named" | "external" | "directory" | "file" | "anchor" | "anonymous" | "hostPath";
export type VolumeState = "in-use" | "idle" | "retained" | "unreachable" | "lost" | "outdated" | "destroying" | "unknown";
export type VolumeTransfer = {
  atMs: number;
  backupMs: number | null;
  detail: string | null;
  host: string | null;
  keptMs: number | null;
  number: number;
  phase: string;
  volumes: Array<string>;
};
export type Volumes = {
  acceptsMetadata: boolean;
  hasLevel7: boolean;
  hasLevel8: boolean;
  keptContainers: Array<KeptContainer>;
  volumes: Array<Volume2>;
};
export type Webhook = {
  delivered: number;
  dropped: number;
  failure: string | null;
  format: string;
  kinds: Array<string>;
  link: string | null;
  name: string;
  origin: string;
  outages: number;
  pending: number;
  pendingSince: string | null;
  pendingTests: number | null;
  workloads: Array<string>;
};
export type Webhooks = { hosts: Array<string> | null; webhooks: Array<Webhook>; };
export type WorkloadKind = "service" | "job" | "unknown";
