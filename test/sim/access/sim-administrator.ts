/** A simulated administrator who adds users, and then grants, revokes and denies permissions and blocks users while faults are injected. */
import type { AccessChange, AccessGrant, Identity } from "../../../src/base/access/model.ts";
import { contentTypeOf, payloadOf } from "../checkers/ledger.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import type { Chance } from "../world/chance.ts";
import { SimGlutton } from "./sim-glutton.ts";
import { isGuest, simLogin } from "./sim-logins.ts";
import { ALWAYS, PASSING, ROLES } from "./sim-user.ts";

const TEAM = "@team";
const UNSTEADY = ROLES.filter(({ name }) => name !== "steady").map(({ name }) => name);

const LASTING_GRANTS: readonly AccessGrant[] = [
  ...(["read", "write"] as const).flatMap((right) => [
    { to: "@anonymous", right, filter: "#" },
    { to: "@users", right, filter: ALWAYS },
  ]),
  { to: "steady", right: "read", filter: PASSING },
];

const PASSING_GRANTS: readonly AccessGrant[] = UNSTEADY.filter((name) => !isGuest(name)).flatMap((to) => [
  { to, right: "read", filter: `${PASSING}/#` },
  { to, right: "write", filter: PASSING },
]);

const SETUP: readonly AccessChange[] = [
  { op: "add-user", name: "root", password: "", groups: [], blocked: false },
  ...ROLES.map(
    ({ name }) => ({ op: "set-user", name, password: isGuest(name) ? "" : "$sim$", groups: [] }) as const,
  ),
  ...[...LASTING_GRANTS, ...PASSING_GRANTS].map((grant) => ({ op: "grant", ...grant }) as const),
];

export class SimAdministrator {
  readonly #setting: Setting;
  readonly #chance: Chance;
  readonly #denyChance: Chance;
  readonly #nodes: () => readonly Life[];
  readonly #glutton: SimGlutton;
  #published = 0;

  constructor(setting: Setting, nodes: () => readonly Life[]) {
    this.#setting = setting;
    this.#chance = setting.world.chance.stream("administrator");
    this.#denyChance = setting.world.chance.stream("deny rules");
    this.#nodes = nodes;
    this.#glutton = new SimGlutton(setting);
  }

  start(): void {
    const { world, profile } = this.#setting;
    world.after(this.#chance.around(profile.whimMs), () => {
      const lives = this.#nodes();
      if (lives.length > 0) this.#act(this.#chance.pick(lives));
      this.start();
    });
  }

  /** Submits the next commands. The results are ignored, because `AccessBook` reads what happened from the log. */
  #act(life: Life): void {
    const { world, history } = this.#setting;
    const { version, rules } = history.book.access;
    const submit = (changes: readonly AccessChange[]): void =>
      life.submit({ kind: "change-access", changes }, () => undefined);
    if (version > 0 && !life.broker.state.access.usesLoginService) submit([{ op: "use-login-service" }]);
    if (version === 0) submit(SETUP);
    else if (rules.blocked.size > 0 && this.#chance.of(0.3)) {
      submit([...rules.blocked].map((name) => ({ op: "set-user", name, blocked: false })));
    } else if (!world.isCalm) {
      if (this.#chance.of(0.03)) this.#cutOffOneBeside(life);
      submit(Array.from({ length: this.#chance.whole(1, 4) }, () => this.#change()));
      if (this.#denyChance.of(0.5)) submit([this.#denial(rules.denials)]);
      for (const topic of [PASSING, ALWAYS]) this.#publish(life, topic);
      for (const user of UNSTEADY) this.#publishBehindChange(life, user);
      this.#glutton.visit(life);
    }
  }

  /** Isolates another node, so that it misses the next access changes. It often misses so many that it needs a snapshot. */
  #cutOffOneBeside(life: Life): void {
    const { world, network, profile } = this.#setting;
    const { id } = this.#chance.pick(this.#nodes());
    const ms = this.#chance.between(5, 20) * profile.whimMs;
    if (id === life.id || world.nowMs + ms >= profile.hostileMs) return;
    world.tell("net", `cuts off ${id} before a change of access`);
    network.isolate(id, this.#nodes());
    world.after(ms, () => network.heal());
  }

  #change(): AccessChange {
    const chance = this.#chance;
    const name = chance.pick(UNSTEADY);
    const op = chance.pick(["grant", "revoke"] as const);
    // Some users must receive every message of the topic `ALWAYS`. Never block them, because a blocked user's session queues nothing.
    if (chance.of(0.05))
      return { op: "set-user", name: chance.pick(["clean", "sharer", "guestsharer"]), blocked: true };
    if (chance.of(0.15)) return { op: "set-user", name, groups: op === "grant" ? [TEAM] : [] };
    if (chance.of(0.2)) return { op, to: TEAM, right: "read", filter: chance.pick(["#", "temp/+"]) };
    return { op, ...chance.pick(PASSING_GRANTS) };
  }

  /** Adds a deny rule or, more often, removes one, so that the users may usually read. */
  #denial(present: ReadonlySet<string>): AccessChange {
    const chance = this.#denyChance;
    if (present.size > 0 && chance.of(0.6)) {
      const [to = "", right, filter = ""] = chance.pick([...present]).split(" ");
      return { op: "undeny", to, right: right === "read" ? "read" : "write", filter };
    }
    const to = chance.pick([TEAM, ...UNSTEADY]);
    return { op: "deny", to, right: chance.pick(["read", "read", "write"] as const), filter: PASSING };
  }

  /** Publishes as a user whose permission may just have been revoked, before the node knows that. Random runs rarely hit this race. */
  #publishBehindChange(life: Life, user: string): void {
    const { access } = life.broker.state;
    const identity = simLogin(user, "", access.revision);
    if (access.permissionsOf(identity, "").mayWrite(PASSING)) this.#publish(life, PASSING, identity);
  }

  #publish(life: Life, topic: string, identity?: Identity): void {
    this.#published += 1;
    // The leading zero keeps these ids distinct from those that the user's own client generates.
    const id = identity === undefined ? `a-${this.#published}` : `${identity.user}-u0${this.#published}`;
    const message = {
      payload: payloadOf(id, id.length + 1),
      contentType: contentTypeOf(id),
      qos: this.#chance.pick([1, 2, 2] as const),
      retain: this.#chance.of(0.2),
      expiresAtMs: 0,
      properties: new Uint8Array(0),
    };
    life.submit(
      {
        kind: "publish",
        topic,
        messages: [message],
        autoCreate: true,
        idempotency: null,
        sessionNumber: 0,
        receipt: null,
      },
      () => undefined,
      identity,
    );
  }
}
