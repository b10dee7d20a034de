/** A simulated administrator who creates the workers' users, and then takes their permissions away and gives them back. */
import type { AccessChange } from "../../../src/base/access/model.ts";
import type { Chance } from "../world/chance.ts";
import type { Context } from "./observations.ts";
import { ROOTS, USERS } from "./plan.ts";

const WIDE_GRANTS = USERS.map((to): AccessChange => ({ op: "grant", to, right: "read", filter: "#" }));

export const CREATE_USERS: readonly AccessChange[] = [
  { op: "add-user", name: "root", password: "", groups: [], blocked: false },
  ...USERS.map((name): AccessChange => ({ op: "set-user", name, password: "$sim$", groups: [] })),
  ...WIDE_GRANTS,
  // The other clients of the run do not log in.
  { op: "grant", to: "@anonymous", right: "write", filter: "keep/#" },
];

export class Administrator {
  readonly #context: Context;
  readonly #chance: Chance;
  #passwords = 0;

  constructor(context: Context) {
    this.#context = context;
    this.#chance = context.setting.world.chance.stream("group administrator");
  }

  /** The changes that let every user read everything again, or none if they all may. */
  get repairs(): AccessChange[] {
    const { denials, blocked, grants } = this.#context.setting.history.book.access.rules;
    return [
      ...[...denials].map((rule) => ruleChange("undeny", rule)),
      ...[...blocked].map((name): AccessChange => ({ op: "set-user", name, blocked: false })),
      ...WIDE_GRANTS.filter((_, at) => !grants.has(`${USERS[at]} read #`)),
    ];
  }

  /** Changes permissions until the fault phase ends. The results are ignored, because `AccessBook` reads the log. */
  start(): void {
    const { setting, plan, door } = this.#context;
    const { world } = setting;
    world.after(this.#chance.around(300), () => {
      if (world.isCalm) return;
      const changes = this.#changes(this.#chance.pick(plan.workers).user);
      if (changes.length > 0) door()?.submit({ kind: "change-access", changes }, () => undefined);
      this.start();
    });
  }

  #changes(user: string): AccessChange[] {
    const { troubles } = this.#context.plan;
    const what = this.#chance.unit();
    if (what < 0.5) return troubles.includes("denials") ? [this.#denial(user)] : [];
    if (what < 0.75) return troubles.includes("revocations") ? [this.#grant(user)] : [];
    return troubles.includes("blocks") ? this.#block(user) : [];
  }

  #denial(user: string): AccessChange {
    const { setting, plan } = this.#context;
    const { denials } = setting.history.book.access.rules;
    const chance = this.#chance;
    if (denials.size > 0 && chance.of(0.4)) return ruleChange("undeny", chance.pick([...denials]));
    const filter = `${this.#device()}/${plan.splitsKeys ? chance.pick(["a", "#"]) : "#"}`;
    return { op: "deny", to: chance.pick([user, "@users"]), right: "read", filter };
  }

  /** Revokes a grant of the user, or adds one, which may be narrower than a group's filter. */
  #grant(to: string): AccessChange {
    const chance = this.#chance;
    const { grants } = this.#context.setting.history.book.access.rules;
    const own = [...grants].filter((rule) => rule.startsWith(`${to} `));
    if (own.length > 0 && chance.of(0.5)) return ruleChange("revoke", chance.pick(own));
    const filter = chance.pick(["#", `${chance.pick(ROOTS)}/#`, `${this.#device()}/#`]);
    return { op: "grant", to, right: "read", filter };
  }

  /** Blocks the user, replaces its password, or unblocks it. */
  #block(name: string): AccessChange[] {
    const isBlocked = this.#context.setting.history.book.access.rules.blocked.has(name);
    if (this.#chance.of(0.7)) return [{ op: "set-user", name, blocked: !isBlocked }];
    this.#passwords += 1;
    return [{ op: "set-user", name, password: `$sim$${this.#passwords}` }];
  }

  #device(): string {
    const { groups, devices } = this.#context.plan;
    return `${this.#chance.pick(groups).root}/d${this.#chance.whole(0, devices - 1)}`;
  }
}

/** `rule` has the form in which `AccessBook` keeps it. */
function ruleChange(op: "undeny" | "revoke", rule: string): AccessChange {
  const [to = "", , filter = ""] = rule.split(" ");
  return { op, to, right: "read", filter };
}
