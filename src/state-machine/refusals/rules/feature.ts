/** Declares the feature that redrives and discards the dead letters of refused publishes, and applies its commands. */
import { ANONYMOUS, type Identity } from "../../../base/access/model.ts";
import { DEAD_TOPIC_OF_SCHEMAS } from "../../../base/topic-names/topic-name.ts";
import { REFUSED_LETTERS_SINCE } from "../../cluster-version.ts";
import type { DeadLetters } from "../../dead-letters/dead-letters.ts";
import { checkLetter, publishLetter } from "../../dead-letters/rules/publish-letter.ts";
import { faultOfPlace, type LetterPlace } from "../../dead-letters/steering.ts";
import { type CommandResult, DONE, type EffectList, INVALID_PAYLOAD } from "../../effects.ts";
import { type Feature, isAdmin, NO_GROWTH } from "../../feature.ts";
import { createMessage } from "../../message.ts";
import type { Publisher } from "../../publisher.ts";
import type { Checked } from "../../schemas/commands.ts";
import type { State } from "../../state.ts";
import type { PublishCommand } from "../../topics/commands.ts";
import { checkPublish, lastRetained } from "../../topics/rules/growth.ts";
import { applyPublish, type Publishing } from "../../topics/rules/publish.ts";
import { DISCARD_REFUSED_CODEC, MARK_REFUSALS_CODEC, REDRIVE_REFUSED_CODEC } from "../codec.ts";
import type { DiscardRefusedCommand, RedriveRefusedCommand, RefusalCommand } from "../commands.ts";
import type { Refusals } from "../refusals.ts";
import { publishedAt } from "../refused-letter.ts";

interface RefusalQueries {
  readonly refusals: Readonly<Pick<Refusals, "isFull" | "dropped">> & {
    readonly letters: Readonly<Pick<DeadLetters, "cursor" | "floor" | "settled" | "isDead" | "isSettled">>;
  };
  /** Returns whether a publish may become a dead letter when it is applied, although it has passed admission control. */
  mayBeRefused(publish: PublishCommand): boolean;
  /** Returns the user who published a message, if that user may not write its topic now. */
  forbiddenUser(publisher: Publisher | null, topic: string): string | null;
}

const SINCE = { since: () => REFUSED_LETTERS_SINCE, outlivesDeadline: () => false };

export const REFUSALS = {
  commands: {
    "redrive-refused": {
      ...SINCE,
      codec: REDRIVE_REFUSED_CODEC,
      isAuthorized: (state, identity, { publisher, topic }) =>
        isAdmin(state, identity) && forbiddenUser(state, publisher, topic) === null,
      growth: {
        disk: () => "takes",
        check: (state, command, needs) => checkPublish(state, publishOf(state, command), needs),
      },
      apply: applyRedrive,
    },
    "discard-refused": {
      ...SINCE,
      codec: DISCARD_REFUSED_CODEC,
      isAuthorized: isAdmin,
      growth: {
        disk: ({ copy }) => (copy === null ? "frees" : "takes"),
        check(state, { copy }, needs) {
          if (copy !== null) checkLetter(state, DEAD_TOPIC_OF_SCHEMAS, copy, needs);
        },
      },
      apply: applyDiscard,
    },
    "mark-refusals": {
      ...SINCE,
      codec: MARK_REFUSALS_CODEC,
      isAuthorized: isAdmin,
      growth: NO_GROWTH,
      apply({ refusals }, { isFull }) {
        refusals.setFull(isFull);
        return DONE;
      },
    },
  },
  stored: ["refusals"],
  loader: ({ refusals }) => ({ take: (record) => refusals.take(record), finish: () => undefined }),
  memoryBytes: ({ refusals }) => refusals.memoryBytes,
  queries: (state): RefusalQueries => ({
    refusals: state.refusals,
    mayBeRefused: (publish) => mayBeRefused(state, publish),
    forbiddenUser: (publisher, topic) => forbiddenUser(state, publisher, topic),
  }),
  metrics(metrics, view) {
    metrics.totals(
      "refused_letters_dropped",
      "Refused publishes that got no dead letter, by reason",
      "reason",
      () => [["backlog_full", view().refusals.dropped]],
    );
  },
} satisfies Feature<RefusalCommand, RefusalQueries>;

/** The commands in flight take far less than the rest of a limit that is used to this fraction. */
const NEARLY_FULL_RATIO = 0.9;

function mayBeRefused(
  { topics, topicsMax, retained }: State,
  { topic, autoCreate, messages }: PublishCommand,
): boolean {
  if (topics.byName(topic) === undefined && (!autoCreate || topics.size > NEARLY_FULL_RATIO * topicsMax))
    return true;
  if (lastRetained(messages) === undefined) return false;
  const { ceiling, count, bytes } = retained;
  return Math.max(count / ceiling.messages, bytes / ceiling.bytes) > NEARLY_FULL_RATIO;
}

/**
 * A letter has only the name of its user. A user that is not stored may have been removed, or its token or certificate
 * revoked. So it counts only while its client has a session, which also has the groups and grants of its login.
 */
function forbiddenUser(
  { access, sessions }: State,
  publisher: Publisher | null,
  topic: string,
): string | null {
  if (publisher?.kind !== "client" || !access.isClosed) return null;
  const { user, clientId } = publisher;
  const known = sessions.byClientId(clientId)?.identity;
  const by = user === "" ? "none" : access.user(user)?.password ? "password" : "certificate";
  const named: Identity = { by, user, groups: [], issuer: "", revision: access.revision, expiresAtMs: 0 };
  const identity = known?.user === user && by === "certificate" ? known : named;
  const isKnown = user === "" || identity === known || access.user(user) !== undefined;
  const mayWrite =
    isKnown && access.admits(identity) && access.permissionsOf(identity, clientId).mayWrite(topic, clientId);
  return mayWrite ? null : user || ANONYMOUS;
}

/**
 * Returns the publish of a redrive. It is not retained if the topic's retained message was published later. If there is
 * none, any later message counts, because it may have cleared one.
 */
function publishOf({ topics, retained, timeMs }: State, command: RedriveRefusedCommand): Publishing {
  const { topic, message, publisher, autoCreate, place } = command;
  const { id = 0, newestPosition = 0 } = topics.byName(topic) ?? {};
  const present = retained.get(id, timeMs);
  const presentAt = present === undefined ? newestPosition : publishedAt(present, present.position);
  const isOlder = publishedAt(message, place.position) < presentAt;
  return {
    kind: "publish",
    topic,
    messages: [isOlder ? createMessage({ ...message, retain: false }) : message],
    autoCreate,
    idempotency: null,
    sessionNumber: 0,
    receipt: null,
    publisher,
    onBehalfOf: publisher?.kind === "client" ? publisher.user : "",
  };
}

/** Runs `act` if there is an unhandled letter at `place`, and marks the letter as handled unless that fails. */
function settle({ refusals, topics }: State, place: LetterPlace, act: () => CommandResult): CommandResult {
  const result = faultOfPlace(refusals.letters, topics.byName(DEAD_TOPIC_OF_SCHEMAS), place) ?? act();
  if (result.kind === "failed") return result;
  refusals.letters.settle({ after: place.after, through: place.position });
  refusals.touch();
  return result;
}

function applyRedrive(
  state: State,
  command: RedriveRefusedCommand & Checked,
  effects: EffectList,
): CommandResult {
  return settle(state, command.place, () =>
    command.violation === undefined
      ? applyPublish(state, publishOf(state, command), effects)
      : INVALID_PAYLOAD,
  );
}

function applyDiscard(
  state: State,
  { place, copy }: DiscardRefusedCommand,
  effects: EffectList,
): CommandResult {
  if (place !== null)
    return settle(state, place, () =>
      copy === null ? DONE : publishLetter(state, DEAD_TOPIC_OF_SCHEMAS, copy, effects),
    );
  state.refusals.letters.settle({ after: 0, through: state.head });
  state.refusals.setFull(false);
  state.refusals.touch();
  return DONE;
}
