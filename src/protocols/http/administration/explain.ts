/**
 * Explains why a user may or may not access a topic. The decision comes from the same permission checks that
 * the protocol servers use, and this module only derives the reason.
 */
import { covers, expand, overlap } from "../../../base/access/filters.ts";
import {
  type AccessGrant,
  ADMINS,
  ANONYMOUS_IDENTITY,
  type Identity,
  type Permission,
} from "../../../base/access/model.ts";
import type { Permissions } from "../../../base/access/permissions.ts";
import { NOT_A_WORKER } from "../../../base/access/refusal-cause.ts";
import type { AccessRules } from "../../../base/access/rules.ts";
import { invalid, JangadaError } from "../../../base/errors.ts";
import { bridgeOf, isTopicFilter, isTopicName } from "../../../base/topic-names/topic-name.ts";
import type { Gate } from "../../../services/security/gate.ts";
import { isNamedWorker, mayJoin } from "../../../state-machine/shared-subscriptions/admission.ts";
import type { HttpContext } from "../context.ts";
import { parseGroup } from "../shared-subscriptions/group-access.ts";
import { grantRows } from "./document.ts";

type State = HttpContext["broker"]["state"];

export interface Question {
  /** The user name, or "" for an unauthenticated client. */
  readonly user: string;
  readonly right: Permission;
  /**
   * The topic for which the user's permission is checked. Except for write permission, it may also be a
   * topic filter.
   */
  readonly topic: string;
  readonly clientId: string;
  /**
   * The groups that the user's login token would list, to be assumed when checking the permission. They are
   * ignored for an anonymous client, and for a user who logs in with a password.
   */
  readonly groups: readonly string[];
}

/** A client that is connected, or has a persistent session. */
export interface KnownClient {
  /** The MQTT client id, or "" for an event stream. */
  readonly clientId: string;
  readonly identity: Identity;
  readonly isConnected: boolean;
}

export interface Explanation {
  readonly allowed: boolean;
  readonly reason: string;
  /**
   * The permission grants that explain the decision. If access is allowed, these are the grants that allow
   * it. If it is denied, they are all of the user's grants of the requested kind, such as all read grants.
   */
  readonly grants: readonly AccessGrant[];
  /** A deny rule that forbids the topic, or a part of the filter. Absent if there is none. */
  readonly deniedBy?: AccessGrant;
}

/**
 * Builds the identity that `user` would have after logging in, so that its permissions can be explained.
 *
 * A user without a password could log in with a token or a client certificate, and has the same permissions
 * either way. A certificate is assumed, because a token's identity would have to name an issuer.
 */
function identityOf(rules: AccessRules, { user, groups }: Question): Identity {
  if (user === "") return ANONYMOUS_IDENTITY;
  const identity = { ...ANONYMOUS_IDENTITY, user, revision: rules.revision };
  if ((rules.user(user)?.password ?? "") !== "") return { ...identity, by: "password" };
  return { ...identity, by: "certificate", groups };
}

/** Returns a remark on what the user's credentials could change. More grants do not help if `isDenied`. */
function noteOn(rules: AccessRules, { user, groups }: Question, isDenied: boolean): string {
  const record = rules.user(user);
  if (user === "" || record?.password) return "";
  const [issuer, group] = [...rules.adminGroups].find(([, one]) => groups.includes(one)) ?? [];
  if (issuer !== undefined)
    return `; but a token of ${issuer} with ${group} is an administrator, and may do everything`;
  if (isDenied) return "";
  if (rules.usesLoginService) return "; the login service may add groups and grants, which GET /login shows";
  if (rules.hasTokenGrants) return "; a token may carry more grants, which GET /login shows";
  return record === undefined
    ? `; ${user} is not a stored user, and its token or certificate may add groups, which --groups assumes`
    : "";
}

/** Explains how a deny rule refuses the topic or filter in question, and what a subscription still delivers. */
function reasonsOfDenial(
  rule: AccessGrant,
  permissions: Permissions,
  { user, right, topic, clientId }: Question,
): string[] {
  const isWhole = permissions.denied[right].some((denied) => covers(denied, topic));
  const reasons = [
    `the deny rule for ${rule.to} on ${rule.filter} forbids ${isWhole ? topic : `a part of ${topic}`}, and overrides every grant`,
  ];
  const expanded = expand(rule.filter, user, clientId);
  if (expanded === null)
    reasons.push(
      "%u or %c cannot be filled in with this name or client id, so the rule denies everything from that level on",
    );
  if (/^\$(alarms|dead)(\/|$)/.test(topic) && !rule.filter.startsWith("$"))
    reasons.push("a read rule also hides the alarms of its topics, and all dead letters");
  if (isWhole) return reasons;
  if (!permissions[right].some((granted) => covers(granted, topic)))
    reasons.push(`no ${right} grant covers ${topic} either`);
  if (right === "read" && permissions.within(topic)?.length !== 0)
    reasons.push("a subscription delivers the other topics that the grants allow");
  return reasons;
}

const CLIENTS_COMPARED_MAX = 100;
const SOURCES: Partial<Record<Identity["by"], string>> = {
  token: "its token",
  certificate: "its certificate",
  service: "the login service",
};

/**
 * Explains a decision for the user's `clients`, if their groups and grants came with their credentials. Otherwise,
 * or if the question assumes groups, it explains what the stored rules give the user.
 */
export function explain(
  state: State,
  gate: Gate,
  question: Question,
  clients: readonly KnownClient[],
): Explanation {
  const { user, right, topic } = question;
  const rules = state.access;
  const decide = right === "read" && topic.startsWith("$share/") ? decideForGroup : decideForTopic;
  if (right === "write" && !isTopicName(topic)) throw new JangadaError("invalid_topic");
  if (!isTopicFilter(topic)) throw new JangadaError("invalid_filter");
  if (user.startsWith("@"))
    throw invalid("ask about a user, not a group; leave the user out for an unauthenticated client");
  if (gate.isOpen)
    return { allowed: true, reason: "the node is open until the first user is added", grants: [] };
  if (rules.user(user)?.blocked === true) return { allowed: false, reason: `${user} is blocked`, grants: [] };
  const matching = clients.filter(
    ({ clientId, identity }) =>
      identity.by in SOURCES &&
      [clientId, ""].includes(question.clientId) &&
      rules.subjectsOf(identity).length > 0,
  );
  const connected = matching.filter(({ isConnected }) => isConnected);
  const [client, ...others] = connected.length > 0 ? connected : matching;
  if (client === undefined || question.groups.length > 0)
    return decide(state, identityOf(rules, question), question, (isDenied) =>
      noteOn(rules, question, isDenied),
    );
  const decideFor = (one: KnownClient): Explanation =>
    decide(state, one.identity, { ...question, clientId: one.clientId }, () => `; ${describeClient(one)}`);
  const explanation = decideFor(client);
  const other = others
    .slice(0, CLIENTS_COMPARED_MAX)
    .find((one) => decideFor(one).allowed !== explanation.allowed);
  if (other === undefined) return explanation;
  const contrast = `but ${nameOfClient(other)} of ${user} is ${explanation.allowed ? "refused" : "allowed"}`;
  return { ...explanation, reason: `${explanation.reason}; ${contrast}` };
}

function nameOfClient({ clientId, isConnected }: KnownClient): string {
  return clientId === ""
    ? "an event stream"
    : `the ${isConnected ? "connected" : "offline"} client ${clientId}`;
}

function describeClient(client: KnownClient): string {
  const { by, groups, grants } = client.identity;
  const own =
    grants !== undefined && grants.read.length + grants.write.length > 0 ? " and its own grants" : "";
  return `this holds for ${nameOfClient(client)}, which has ${groups.join(", ") || "no groups"}${own} from ${SOURCES[by]}`;
}

/** Explains whether one identity may become a worker of the shared subscription in the question. */
function decideForGroup(
  state: State,
  identity: Identity,
  question: Question,
  remark: (isDenied: boolean) => string,
): Explanation {
  const { share, filter } = parseGroup(question.topic);
  const ofFilter = decideForTopic(state, identity, { ...question, topic: filter }, remark);
  const permissions = state.access.permissionsOf(identity, question.clientId);
  const verdict = (allowed: boolean, reason: string): Explanation => ({ ...ofFilter, allowed, reason });
  if (!mayJoin(permissions, filter, false))
    return ofFilter.allowed
      ? ofFilter
      : verdict(false, `a worker must be able to read the whole filter, but ${ofFilter.reason}`);
  if (!isNamedWorker(state.access, identity, state.shares.find(share, filter)?.workers ?? []))
    return verdict(false, NOT_A_WORKER);
  return ofFilter.allowed ? ofFilter : verdict(true, `denied messages wait in the group: ${ofFilter.reason}`);
}

/** Explains the decision for one identity. `remark` returns the end of the reason. */
function decideForTopic(
  { access: rules }: State,
  identity: Identity,
  question: Question,
  remark: (isDenied: boolean) => string,
): Explanation {
  const { user, right, topic, clientId } = question;
  const permissions = rules.permissionsOf(identity, clientId);
  const denial = permissions.denialOf(right, topic);
  const note = remark(denial !== undefined);
  if (permissions.isAdmin) return { allowed: true, reason: `${user} is in ${ADMINS}${note}`, grants: [] };

  const subjects = rules.subjectsOf(identity);
  const own = (identity.grants?.[right] ?? []).map((filter) => ({ to: user, right, filter }));
  const held = grantRows([...subjects.flatMap((to) => rules.grantsTo(to)), ...own]).filter(
    (grant) => grant.right === right,
  );
  const isAllowed = {
    read: () => permissions.mayRead(topic),
    write: () => permissions.mayWrite(topic, clientId),
    publisher: () => permissions.maySeePublisher(topic),
  }[right];
  if (isAllowed()) {
    const grants = held.filter(({ filter }) => {
      const expanded = expand(filter, user, clientId);
      const isOfBridge = right === "write" && filter === "#" && bridgeOf(topic) === clientId;
      return isOfBridge || (expanded !== null && overlap(expanded, topic) !== null);
    });
    return {
      allowed: true,
      reason: `granted to ${[...new Set(grants.map(({ to }) => to))].join(", ")}${note}`,
      grants,
    };
  }
  if (denial !== undefined) {
    const reason = `${reasonsOfDenial(denial, permissions, question).join("; ")}${note}`;
    return {
      allowed: false,
      reason,
      grants: held,
      deniedBy: { to: denial.to, right: denial.right, filter: denial.filter },
    };
  }
  const reasons = [`no ${right} grant to ${subjects.join(", ")} covers ${topic}`];
  const parts = right === "read" ? (permissions.within(topic) ?? []) : [];
  if (parts.length > 0) reasons.push(`a subscription is narrowed to ${parts.join(", ")}`);
  if (held.some(({ filter }) => expand(filter, user, clientId) === null))
    reasons.push("%u and %c match nothing for a name or client id that is empty or has +, # or /");
  return { allowed: false, reason: `${reasons.join("; ")}${note}`, grants: held };
}
