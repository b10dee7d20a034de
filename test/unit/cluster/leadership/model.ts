/** A model of a cluster whose members have faults and hand over leadership. A transfer to a running voter takes no time. */
import type { SharedRetentionSettings } from "../../../../src/replica/cluster-control.ts";
import type { ViewsByMember } from "../../../../src/services/overview/members/member-views.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { turnOfLoop } from "../../../support/memory-group.ts";
import { disk, idsOf, viewsOf } from "../../overview/member-views.ts";

export interface Faults {
  isDown?: boolean;
  isFull?: boolean;
  isDamaged?: boolean;
  isBehind?: boolean;
  slow?: "always" | "as leader";
  keepsMore?: boolean;
  /** The member needs a snapshot, whose download begins again with each new leader. */
  needsSnapshot?: boolean;
}

/** The code with which one member decides to hand over. */
export interface Policy {
  /** Called once a second while the member leads. */
  check(): void;
  maySendSnapshot(): Promise<boolean>;
  handedOverMs(): number | null;
}

export type PolicyFactory = (id: string, cluster: ModelCluster) => Policy;

export interface Move {
  readonly second: number;
  readonly from: string;
  readonly to: string;
  /** The faults of the two members at the time of the move. */
  readonly faults: { readonly from: Faults; readonly to: Faults };
}

const SNAPSHOT_SECONDS = 90;

export class ModelCluster {
  readonly clock = new ManualClock();
  readonly ids: readonly string[];
  readonly moves: Move[] = [];
  leaderId = "1";
  second = 0;
  readonly #faults: Faults[];
  readonly #policies: ReadonlyMap<string, Policy>;
  readonly #slowSeconds = new Map<string, number>();
  #download: { readonly term: number; readonly endsAt: number } | null = null;

  /** Member 1 leads first. */
  constructor(faults: readonly Faults[], createPolicy: PolicyFactory) {
    this.#faults = faults.map((it) => ({ ...it }));
    this.ids = idsOf(faults.length);
    this.#policies = new Map(this.ids.map((id) => [id, createPolicy(id, this)]));
  }

  get term(): number {
    return this.moves.length + 1;
  }

  faultsOf(id: string): Faults {
    return this.#faults[Number(id) - 1]!;
  }

  isCaughtUp(id: string): boolean {
    const { isDown, isBehind, needsSnapshot } = this.faultsOf(id);
    return !isDown && !isBehind && !needsSnapshot;
  }

  isDownloading(id: string): boolean {
    return this.faultsOf(id).needsSnapshot === true && this.#download?.term === this.term;
  }

  writeMsOf(id: string): number {
    const { slow } = this.faultsOf(id);
    return slow === "always" || (slow === "as leader" && id === this.leaderId) ? 600 : Number(id);
  }

  slowForMsOf(id: string): number {
    return 1_000 * (this.#slowSeconds.get(id) ?? 0);
  }

  retentionOf(id: string): SharedRetentionSettings {
    return { retentionAgeMs: this.faultsOf(id).keepsMore ? 2 : 1, retentionBytes: 1, sessionBacklogBytes: 1 };
  }

  progress(): Map<string, { match: number; awaitsSnapshot: boolean }> {
    const of = (id: string) => ({
      match: this.isCaughtUp(id) ? 100 : 1,
      awaitsSnapshot: this.faultsOf(id).needsSnapshot === true,
    });
    return new Map(this.ids.map((id) => [id, of(id)]));
  }

  views(): ViewsByMember {
    const viewOf = (id: string) => ({
      ...disk({ typicalMs: this.writeMsOf(id) }),
      handedOverMs: this.#policies.get(id)!.handedOverMs(),
      farBehind: this.ids.filter((it) => this.faultsOf(it).needsSnapshot),
    });
    const views = Object.fromEntries(this.ids.map((id) => [id, viewOf(id)]));
    return viewsOf(this.ids.length, { down: this.ids.filter((id) => this.faultsOf(id).isDown), views });
  }

  async transfer(to: string): Promise<string> {
    const from = this.leaderId;
    const faults = { from: { ...this.faultsOf(from) }, to: { ...this.faultsOf(to) } };
    this.moves.push({ second: this.second, from, to, faults });
    this.leaderId = to;
    this.faultsOf(to).isBehind = false;
    return to;
  }

  async run(seconds: number): Promise<void> {
    for (let left = seconds; left > 0; left -= 1) {
      this.second += 1;
      for (const id of this.ids)
        this.#slowSeconds.set(id, this.writeMsOf(id) > 100 ? (this.#slowSeconds.get(id) ?? 0) + 1 : 0);
      this.clock.advance(1_000);
      this.#policies.get(this.leaderId)!.check();
      await turnOfLoop();
      await this.#sendSnapshot();
    }
  }

  async #sendSnapshot(): Promise<void> {
    const receiver = this.#faults.find(({ needsSnapshot }) => needsSnapshot);
    if (receiver === undefined) return;
    if (this.#download?.term !== this.term) {
      const maySend = await this.#policies.get(this.leaderId)!.maySendSnapshot();
      if (maySend) this.#download = { term: this.term, endsAt: this.second + SNAPSHOT_SECONDS };
    } else if (this.second >= this.#download.endsAt) {
      receiver.needsSnapshot = false;
      this.#download = null;
    }
  }
}
