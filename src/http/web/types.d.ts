// The parts of the API's responses that the dashboard reads. contrib/openapi.yaml describes them in full.

type Child = Node | string | number | null | undefined | false | Child[];
type Query = Record<string, string | number | boolean | null | undefined>;
type Tone = "good" | "warn" | "bad" | "info" | "plain";

declare namespace Api {
  type Stats = Record<string, number | undefined>;
  type Params = Record<string, unknown>;
  interface Parameters {
    params: Params; defaults: Params; origins?: Record<string, string>; belongs_to?: Record<string, string>;
  }
  type Shortage = "offline" | "under_replicated" | "below_min_in_sync";
  type ReplicaState = "in_sync" | "behind" | "down" | "arriving" | "leaving";

  interface Condition { state: string; level: "ok" | "info" | "warning" | "error"; cause?: string }
  interface MapMember {
    id: string; kind: string; site: string; condition: Condition; leaders: number; replicas: number;
    arriving?: number; leaving?: number; chosen?: number; stats?: Stats;
  }
  interface MapPartition {
    topic: string; partition: number; leader: string; condition: Condition; replicas: Record<string, ReplicaState>;
    stats?: Stats; stateless?: boolean;
  }
  interface ClusterMap {
    site_tag: string; members: MapMember[]; complete: boolean; partitions: MapPartition[]; full_sites?: string[];
  }

  interface Health {
    status: "healthy" | "degraded" | "critical";
    stale: boolean;
    leader: string;
    reasons: { code: string; severity: "critical" | "degraded" | "notice"; message: string; server?: string }[];
    quorum: { available: boolean; voters: number; healthy_voters: number; fault_tolerance: number };
    servers: { id: string; voter: boolean; http_addr: string; state: "healthy" | "behind" | "down" }[];
    partitions: Record<Shortage, number | null>;
  }
  interface Status {
    build: string; term: number; log_first: number; applied_index: number;
    paused: Pause[]; held_back: { by: string }[];
  }
  interface Group { name: string; members: number; down: number; draining: number; leaders: number; replicas: number }
  interface Summary {
    members: number; down: string[]; topics: number; partitions: number; unplaced: number;
    moving: number; copying: number; groups?: Group[];
  }
  interface Server { id: string; lag: number | null; build: string }
  interface Member {
    id: string; addr: string; kind: string; status: string; condition?: Condition; topics?: string[];
    fault?: string; failures?: number; last_failure?: string; ready?: boolean; unready_reason?: string;
    draining: boolean; placeable: boolean; owned_partitions: number; replicas: number; heartbeat_age_seconds: number;
    tags: Record<string, string>; labels: Record<string, string>; decommission_blocked?: { message: string }[];
    cordoned?: boolean; avoided?: boolean; outbound_moves: number;
    maintenance?: { reason: string; author: string; until: number };
    drain?: { replicas_total: number; replicas_left: number; bytes_left?: number };
  }
  interface Warning { code: string; message: string; advisory?: boolean }
  interface HasWarnings { warnings?: string[]; warning_details?: Warning[] }
  interface Reason { code: string; message: string }
  interface DryRun {
    would: boolean; intents: (HasWarnings & { settings?: Params })[]; reasons: Reason[]; predictions?: Reason[];
    warnings?: string[]; bytes?: number;
  }

  interface Restart {
    state: "none" | "restarting" | "done" | "failed"; first: number; last: number; restarted: number; failure?: string;
  }

  interface Topic {
    name: string; id?: string; partitions: number; replicas?: number; min_in_sync?: number; retention_ms?: number;
    min_in_sync_wanted?: number; stateless?: boolean; stopped?: boolean;
    owner?: string; parent?: string; children?: string[]; labels?: Record<string, string>;
    condition_counts: { condition: Condition; partitions: number }[];
  }
  interface Replica { id: string; in_sync: boolean; coming?: boolean; replaces?: string; leo?: number; isDown?: boolean }
  interface Assignment {
    topic: string; partition: number; state: string; owner_id: string; target_id?: string; pinned?: boolean;
    leader_epoch?: number; replicas?: Replica[]; condition?: Condition; stateless?: boolean; down?: string[];
  }
  interface Why {
    partition: number; code: string; reason: string; next: string; since?: number; decision_id?: string;
    decision_kind?: string;
    blocked_by?: { member: string }; blocker_condition?: Condition; last_change?: { message: string };
    violations?: { goal: string; message: string }[];
    waiting_move?: { cause?: string; reason: string };
  }
  interface Queue {
    unknown?: string; message?: string;
    repairs: number; repair_bytes: number; drains: number; drain_bytes: number; time_left_s?: number;
    rules: { cause?: string; message: string }[];
  }
  interface Move {
    topic: string; partition: number; from: string; to: string; blocked?: string; way_out?: string;
    kind?: "owner" | "replace" | "add"; idle_s?: number; warming_s?: number; cause?: string; max_copy_rate?: number;
    progress?: {
      phase: string; copied_bytes: number; total_bytes: number; copied_records?: number; total_records?: number;
      remaining_bytes?: number;
    };
  }
  interface LogEntry {
    index: number; kind: string; time_ms?: number; actor?: string;
    commands?: unknown[]; servers?: unknown[];
    change: { subject: string; text: string; bookkeeping: boolean; time_ms?: number };
  }

  interface Intent {
    topic?: string; partition?: number; member?: string; from?: string; to?: string; leader?: string;
    replicas?: string[]; abort?: boolean; dead?: boolean; remove?: boolean; measure?: string; owner?: string;
    reason?: string; outcome?: string; code?: string;
  }
  interface Decision {
    id: string; kind: string; at: number; topic?: string; reason: string; intents: Intent[]; left_out?: number;
    repeated?: number; trigger: string; source: string; policy_version: number; duration_ms: number; index: number;
    logs?: string[]; summary?: string;
  }
  interface Pause { kind: string; paused: boolean; reason?: string; author?: string }
  interface Version {
    version: number; source: string; author?: string; at?: number; note?: string; params?: Params; lib?: string[];
    copy_of?: number;
  }
  interface Policy extends Version {
    kind: string; state: string; sha256: string; fault?: { message: string; traceback?: string };
  }
  interface Policies { kinds: string[]; policies: Policy[]; subjects?: Record<string, string> }
  interface Trial {
    intents: Intent[]; refused: { intent?: Intent; code: string }[]; logs: string[]; reason?: string;
    warnings?: string[]; simulation?: Simulation; fault_trial?: FaultTrial; summary?: string;
    warning_details?: Warning[]; side_effects?: { effects: Reason[] };
    check?: { clusters: number; complete: boolean; failure?: string };
  }
  interface FaultTrial { members: Record<"member" | "silent" | "slow" | "crashed" | "stopped", string>[]; untried: number }
  interface MemberScore { id: string; site?: string; state: string; replicas: number; leaders: number; bytes: number }
  interface Score {
    members: MemberScore[]; offline: number; under_replicated: number; site_violations: number;
    violations?: { goal: string; partitions: number; example: string }[];
  }
  interface Simulation {
    before: Score; after: Score; moves: Intent[]; move_count?: number; bytes: number; unsized_moves: number;
    leader_changes: number; converged: boolean; quorum: boolean; passes: number; reason: string;
    refused: Record<string, number>; workers?: (Simulation & { topics: string[] })[]; summary?: string;
    held?: HeldMoves; added_tags?: Record<string, Record<string, string>>;
  }
  interface HeldMoves { moves: Intent[]; move_count?: number; leader_changes: number; converged: boolean }
}

// The parts of CodeMirror 5 that code.js uses.
declare namespace CodeMirror {
  type Line = object;
  type Factory = (parent: HTMLElement, options: object) => Editor;
  interface Editor {
    posFromIndex(index: number): object; replaceRange(text: string, from: object, to: object, origin: string): void;
    getValue(): string; setCursor(line: number, ch: number): void; clearHistory(): void; lineCount(): number;
    getOption(name: string): unknown; setOption(name: string, value: unknown): void; refresh(): void;
    heightAtLine(line: number, mode: string): number; scrollTo(x: number, y: number): void;
    on(event: "change", handler: (editor: Editor, change: { origin?: string }) => unknown): void;
    addLineClass(line: number, where: string, classes: string): Line;
    removeLineClass(line: Line, where: string): void;
    addLineWidget(line: Line, element: HTMLElement): { clear(): void };
    scrollIntoView(position: { line: number; ch: number }, margin: number): void;
  }
}
interface Window { CodeMirror?: CodeMirror.Factory }
