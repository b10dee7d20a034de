/** Random commands and envelopes for property tests. */
import * as fc from "fast-check";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import { EnvelopeEncoder } from "../../../src/commands/encode.ts";
import { ALARM_VERDICTS } from "../../../src/state-machine/alarms/commands.ts";
import type {
  Command,
  Envelope,
  JobAcknowledgement,
  PublishCommand,
  SessionCommand,
  SessionProgress,
  SubscriptionOptions,
  TickCommand,
  Will,
} from "../../../src/state-machine/command.ts";
import { ACK_OUTCOMES, ENDPOINT_STATES } from "../../../src/state-machine/command.ts";
import type { OutgoingMessage } from "../../../src/state-machine/message.ts";
import { fatalCodeOf } from "../../support/fatal-code.ts";
import { withSchedules } from "./arbitrary-delays.ts";

const safeNumber = fc.maxSafeNat();
const payload = fc.uint8Array({ maxLength: 40 }).map((bytes) => Buffer.from(bytes));

/** Non-empty properties are a Buffer, because decoding returns a view. */
const properties = fc
  .uint8Array({ maxLength: 20 })
  .map((bytes) => (bytes.length === 0 ? bytes : Buffer.from(bytes)));
/** A session's number is doubled in the encoding, so it must be at most half the safe range. */
const sessionNumber = fc.oneof(
  fc.nat(200),
  fc.maxSafeNat().map((n) => Math.floor(n / 2)),
);
const packetId = fc.integer({ min: 1, max: 0xffff });

/** Generates well-formed Unicode text. Some of it is long, because the codec encodes short and long text differently. */
const text = fc.oneof(
  fc.string({ maxLength: 12 }),
  fc.string({ unit: "grapheme", maxLength: 12 }),
  fc.string({ minLength: 60, maxLength: 200 }),
);

const letterPlace = fc.record({ after: safeNumber, position: safeNumber, topicId: safeNumber });

const fewTopics = fc.constantFrom("a", "a/b", "praça/1", "x".repeat(63), "x".repeat(64), "x".repeat(65), "");

const outgoingMessage: fc.Arbitrary<OutgoingMessage> = fc.record({
  payload,
  contentType: fc.oneof(fc.constantFrom("", "text/plain"), text),
  qos: fc.constantFrom(0, 1, 2),
  retain: fc.boolean(),
  expiresAtMs: fc.oneof(fc.constant(0), safeNumber),
  properties,
});

const publish: fc.Arbitrary<PublishCommand> = fc.record({
  kind: fc.constant("publish"),
  topic: fc.oneof(fewTopics, text),
  messages: fc.array(outgoingMessage, { minLength: 1, maxLength: 4 }),
  autoCreate: fc.boolean(),
  idempotency: fc.option(fc.record({ key: text, digest: text })),
  sessionNumber: sessionNumber,
  receipt: fc.option(fc.record({ epoch: safeNumber, packetId })),
});

const seconds = fc.oneof(fc.constant(0), fc.nat(0xffff_ffff));
const connection = { session: safeNumber, epoch: safeNumber };
const positions = fc.array(fc.oneof(fc.nat(1000), safeNumber), { maxLength: 5 });
const share = fc.oneof(fc.constant(""), text);

const will: fc.Arbitrary<Will> = fc.record({
  topic: fc.oneof(fewTopics, text),
  payload,
  contentType: fc.oneof(fc.constant(""), text),
  qos: fc.constantFrom(0, 1, 2),
  retain: fc.boolean(),
  properties,
  expirySeconds: seconds,
  delaySeconds: seconds,
});

const subscription: fc.Arbitrary<SubscriptionOptions> = fc.record({
  filter: text,
  share,
  qos: fc.constantFrom(0, 1, 2),
  noLocal: fc.boolean(),
  retainAsPublished: fc.boolean(),
  retainHandling: fc.constantFrom(0, 1, 2),
  subscriptionId: fc.oneof(fc.constant(0), fc.nat(268_435_455)),
});

const progress: fc.Arbitrary<SessionProgress> = fc.record({
  ...connection,
  source: fc.oneof(fc.constant(0), safeNumber),
  through: fc.oneof(fc.constant(0), safeNumber),
  sentThrough: fc.oneof(fc.constant(0), safeNumber),
  received: positions,
  done: positions,
});

const sessionCommand: fc.Arbitrary<SessionCommand | TickCommand> = fc.oneof(
  fc.record({
    kind: fc.constant("open-session"),
    clientId: text,
    cleanStart: fc.boolean(),
    expirySeconds: seconds,
    will: fc.option(will),
  }),
  fc.record({
    kind: fc.constant("close-session"),
    ...connection,
    withWill: fc.boolean(),
    expirySeconds: fc.option(seconds),
    sentThrough: safeNumber,
  }),
  fc.record({
    kind: fc.constant("open-session"),
    clientId: text,
    cleanStart: fc.boolean(),
    expirySeconds: seconds,
    will: fc.option(will),
    withoutTopic: fc.constant(true),
  }),
  fc.record({
    kind: fc.constant("close-session"),
    ...connection,
    withWill: fc.boolean(),
    expirySeconds: fc.option(seconds),
    sentThrough: safeNumber,
    reason: text,
  }),
  fc.record({
    kind: fc.constant("close-session"),
    ...connection,
    withWill: fc.boolean(),
    expirySeconds: fc.option(seconds),
    sentThrough: safeNumber,
    blamed: fc.array(safeNumber, { maxLength: 3 }),
    reason: text,
  }),
  fc.record({ kind: fc.constant("displace-session"), clientId: text, forget: fc.boolean() }),
  fc.record(
    {
      kind: fc.constant("subscribe"),
      ...connection,
      subscriptions: fc.array(subscription, { maxLength: 4 }),
      historyAfter: safeNumber,
      withPublisher: fc.constant(true),
    },
    { requiredKeys: ["kind", "session", "epoch", "subscriptions"] },
  ),
  fc.record({
    kind: fc.constant("unsubscribe"),
    ...connection,
    filters: fc.array(fc.record({ filter: text, share }), { maxLength: 4 }),
  }),
  fc.record({ kind: fc.constant("release"), ...connection, packetId }),
  fc.record({ kind: fc.constant("progress"), entries: fc.array(progress, { maxLength: 4 }) }),
  fc.record({ kind: fc.constant("node-up"), mqtt: text }),
  fc.record({ kind: fc.constant("node-down"), node: text, incarnation: safeNumber }),
  fc.record({ kind: fc.constant("tick") }),
);

/** The codec stores an optional number as its value plus one, so the value must stay below the largest safe integer. */
const optionalNumber = fc.option(safeNumber.map((n) => Math.floor(n / 2)));
const few = { maxLength: 4 };

const delayCommand: fc.Arbitrary<Command> = fc.oneof(
  fc.record({ kind: fc.constant("cancel-delay"), topic: text, key: text }),
  fc
    .tuple(
      publish,
      fc.record({
        key: text,
        delayMs: safeNumber,
        atMs: safeNumber,
        expirySeconds: fc.option(seconds),
        clientId: text,
      }),
    )
    .map(([command, delay]): Command => ({ ...command, ...delay, kind: "delay" })),
);

const presenceCommand: fc.Arbitrary<Command> = fc.oneof(
  fc.record({
    kind: fc.constant("hold-presence"),
    hold: safeNumber,
    topic: fc.oneof(fewTopics, text),
    graceMs: safeNumber,
    clientId: text,
    autoCreate: fc.boolean(),
    info: fc.option(text),
  }),
  fc.record({ kind: fc.constant("release-presence"), hold: safeNumber }),
  fc.record({ kind: fc.constant("end-presence"), hold: safeNumber }),
  fc.record({ kind: fc.constant("announce-clients"), isOn: fc.boolean() }),
);

/** Generates job acknowledgements. Only those that report a failure have a retry delay and a reason. */
const acknowledgement: fc.Arbitrary<JobAcknowledgement> = fc
  .record({
    job: safeNumber,
    lease: safeNumber,
    outcome: fc.constantFrom(...ACK_OUTCOMES),
    afterMs: optionalNumber,
    reason: text,
  })
  .map((ack) =>
    ["retry", "dead", "failed"].includes(ack.outcome) ? ack : { ...ack, afterMs: null, reason: "" },
  );

const job = { position: safeNumber, topicId: safeNumber, lane: safeNumber, bytes: safeNumber };
const jobs = fc.array(fc.record(job), few);

const consumerCommand: fc.Arbitrary<Command> = fc.oneof(
  fc.record({
    kind: fc.constant("put-consumer"),
    name: text,
    revision: safeNumber,
    settings: fc.record({
      filters: fc.array(text, few),
      user: text,
      order: fc.constantFrom("none", "topic"),
      maxOpen: safeNumber,
      ackWaitMs: safeNumber,
      maxAttempts: safeNumber,
      backoffMs: fc.array(safeNumber, few),
      destination: text,
    }),
    seek: optionalNumber,
    isPaused: fc.option(fc.boolean()),
    redrives: fc.boolean(),
  }),
  fc.record({ kind: fc.constant("delete-consumer"), consumer: safeNumber }),
  fc.record({ kind: fc.constant("claim-push"), consumer: safeNumber }),
  fc.record(
    { kind: fc.constant("mark-backlog"), consumer: safeNumber, isFull: fc.boolean(), lost: safeNumber },
    { requiredKeys: ["kind", "consumer", "isFull"] },
  ),
  fc.record({
    kind: fc.constant("pull"),
    consumer: safeNumber,
    pull: safeNumber,
    max: safeNumber,
    waitMs: safeNumber,
  }),
  fc.record({ kind: fc.constant("ack"), consumer: safeNumber, acks: fc.array(acknowledgement, few) }),
  fc.record({
    kind: fc.constant("fill"),
    consumer: safeNumber,
    revision: safeNumber,
    isRedrive: fc.boolean(),
    after: safeNumber,
    through: safeNumber,
    trimmedThrough: fc.nat(),
    jobs,
  }),
  fc.record({
    kind: fc.constant("fill-lanes"),
    consumer: safeNumber,
    revision: safeNumber,
    hasLoss: fc.boolean(),
    lanes: fc.array(fc.record({ bookmark: safeNumber, through: safeNumber, jobs }), few),
  }),
  fc.record({
    kind: fc.constant("steer-job"),
    consumer: safeNumber,
    action: fc.constantFrom("redrive", "discard"),
    target: fc.oneof(safeNumber, fc.constant("letters"), fc.record({ ...job, after: safeNumber })),
  }),
  fc.record({
    kind: fc.constant("bury"),
    consumer: safeNumber,
    job: safeNumber,
    letter: fc.option(fc.record({ payload, contentType: text, properties })),
  }),
  fc.record({
    kind: fc.constant("receive"),
    consumer: safeNumber,
    topic: fc.oneof(fewTopics, text),
    autoCreate: fc.boolean(),
    message: outgoingMessage,
  }),
  fc.record({
    kind: fc.constant("report-push"),
    consumer: safeNumber,
    revision: safeNumber,
    endpoint: fc.constantFrom(...ENDPOINT_STATES),
    reason: text,
  }),
);

const serviceLogin = fc.record({
  by: fc.constantFrom("service", "token"),
  user: text,
  issuer: fc.constant(""),
  revision: safeNumber,
  expiresAtMs: fc.constant(0),
  groups: fc.array(text, few),
  grants: fc.record({ read: fc.array(text, few), write: fc.array(text, few) }),
});

const accessCommand: fc.Arbitrary<Command> = fc.oneof(
  fc.record({
    kind: fc.constant("open-session"),
    clientId: text,
    cleanStart: fc.boolean(),
    expirySeconds: seconds,
    will: fc.option(will),
    identity: serviceLogin,
  }),
  fc.record({ kind: fc.constant("reauthenticate"), ...connection, identity: serviceLogin }),
  fc.record({
    kind: fc.constant("delete-topic"),
    topic: text,
    actor: fc.record({ revision: safeNumber, identity: serviceLogin }),
  }),
  fc.record({
    kind: fc.constant("change-access"),
    changes: fc.array(
      fc.oneof(
        fc.record({ op: fc.constant("remove-user"), name: text }),
        fc.record({ op: fc.constant("use-login-service") }),
        fc.record({
          op: fc.constantFrom("grant", "deny", "undeny"),
          to: text,
          right: fc.constantFrom("read", "write"),
          filter: text,
        }),
      ),
      few,
    ),
  }),
  fc.record({ kind: fc.constant("log-out"), user: text, cookie: text, expiresAtMs: safeNumber }),
  fc.record({
    kind: fc.constant("revoke-tokens"),
    revocation: fc.record({
      issuer: text,
      by: fc.constantFrom("user", "id"),
      key: text,
      name: text,
      revokedAtMs: safeNumber,
      untilMs: safeNumber,
    }),
  }),
  fc.record({
    kind: fc.constant("restore-tokens"),
    issuer: text,
    by: fc.constantFrom("user", "id", "serial"),
    key: text,
  }),
  fc.record({
    kind: fc.constant("revoke-certificates"),
    certificates: fc.array(fc.record({ issuer: text, serial: text }), { maxLength: 3 }),
  }),
  fc.record({
    kind: fc.constant("observe-token"),
    issuer: text,
    observation: fc.record({
      kind: fc.constantFrom("lead", "excessive-lead", "id", "no-id"),
      leadMs: safeNumber,
    }),
  }),
);

const retentionCommand: fc.Arbitrary<Command> = fc.oneof(
  fc.record({
    kind: fc.constant("set-share"),
    name: text,
    order: fc.constantFrom("none", "topic"),
    levels: safeNumber,
  }),
  fc.record(
    {
      kind: fc.constant("put-group"),
      timeoutMs: safeNumber,
      skipped: safeNumber,
      share: text,
      filter: text,
      workers: fc.option(fc.array(text, { maxLength: 3 })),
      seek: fc.option(fc.record({ after: safeNumber, messages: safeNumber })),
    },
    { requiredKeys: ["kind", "share", "filter", "workers", "seek"] },
  ),
  fc.record({ kind: fc.constant("delete-group"), group: safeNumber }),
  fc.record({
    kind: fc.constant("fill-group"),
    group: safeNumber,
    revision: safeNumber,
    topics: fc.option(fc.array(safeNumber, { maxLength: 3 })),
    after: fc.nat(9),
    through: safeNumber,
    hasGap: fc.boolean(),
    messages: fc
      .array(fc.record({ topicId: safeNumber, qos: fc.constantFrom(0, 1, 2), isExpired: fc.boolean() }), {
        maxLength: 3,
      })
      .map((all) =>
        all.map((it, at) => ({ ...it, position: 10 + 300 * at, qos: it.isExpired ? 0 : it.qos })),
      ),
  }),
  fc.record({
    kind: fc.constant("fill-group-letters"),
    group: safeNumber,
    after: safeNumber,
    through: safeNumber,
    letters: fc.array(fc.record({ position: safeNumber, topicId: safeNumber, topic: text }), {
      maxLength: 3,
    }),
  }),
  fc.record({
    kind: fc.constant("bury-group"),
    group: safeNumber,
    position: safeNumber,
    letter: fc.option(fc.record({ payload, contentType: text, properties })),
  }),
  fc.record({
    kind: fc.constant("steer-group"),
    group: safeNumber,
    action: fc.constantFrom("redrive", "discard"),
    target: fc.oneof(
      fc.constant("letters" as const),
      safeNumber,
      fc.record({ position: safeNumber, topicId: safeNumber, topic: text, after: safeNumber }),
    ),
  }),
  fc.record({
    kind: fc.constant("set-retention"),
    rule: fc.record(
      {
        filter: text,
        ageMs: fc.oneof(safeNumber, fc.constant(Number.POSITIVE_INFINITY)),
        bytes: safeNumber,
        last: safeNumber,
        whenFull: fc.constantFrom("drop", "refuse"),
      },
      { requiredKeys: ["filter", "whenFull"] },
    ),
  }),
  fc.record({ kind: fc.constant("remove-retention"), filter: text }),
  fc.record({
    kind: fc.constant("measure-budgets"),
    uses: fc.array(fc.record({ filter: text, usedBytes: safeNumber, addedBytes: safeNumber }), few),
  }),
);

const alarmCommand: fc.Arbitrary<Command> = fc.oneof(
  fc.record({
    kind: fc.constant("set-alarm"),
    name: text,
    settings: fc.record({
      filter: text,
      where: fc.array(text, few),
      when: text,
      until: text,
      forMs: safeNumber,
    }),
  }),
  fc.record({
    kind: fc.constant("watch-topics"),
    name: text,
    revision: safeNumber,
    troubleMs: safeNumber,
    readings: fc.array(
      fc.record({
        topic: text,
        position: safeNumber,
        sinceMs: safeNumber,
        countedFromMs: safeNumber,
        verdict: fc.constantFrom(...ALARM_VERDICTS),
        value: text,
      }),
      few,
    ),
    isLast: fc.boolean(),
  }),
  fc.record({ kind: fc.constant("remove-alarm"), name: text }),
  fc.record({ kind: fc.constant("mute-alarm"), name: text, forMs: safeNumber }),
  fc.record({ kind: fc.constant("forget-topic"), name: text, topic: text }),
  fc.record({ kind: fc.constant("restart-silences"), users: fc.array(text, few) }),
);

const heldJob = fc.record({ tag: text, consumer: safeNumber, job: safeNumber, lease: safeNumber });
const versions = fc.option(fc.array(fc.record({ position: safeNumber, tag: text }), few));

const transactionCommand = fc.record({
  kind: fc.constant("transaction"),
  conditions: fc.array(fc.oneof(heldJob, fc.record({ topic: text, versions, isNegated: fc.boolean() })), few),
  writes: fc.array(
    fc.oneof(
      delayCommand.filter(({ kind }) => kind === "delay"),
      fc
        .tuple(publish, fc.record({ expirySeconds: fc.option(seconds), patchedBytesMax: safeNumber }))
        .map(([command, more]) => ({ ...command, ...more, idempotency: null })),
    ),
    few,
  ),
  done: fc.array(heldJob, few),
  idempotency: fc.option(fc.record({ key: text, digest: text })),
  clientId: text,
}) as fc.Arbitrary<Command>;

export const anyCommand: fc.Arbitrary<Command> = fc.oneof(
  { arbitrary: publish, weight: 5 },
  {
    arbitrary: fc.record({
      kind: fc.constant("create-topic"),
      topic: fc.oneof(fewTopics, text),
      retention: fc.record({ ageMs: safeNumber, bytes: safeNumber }, { requiredKeys: [] }),
      ifMissing: fc.boolean(),
    }),
    weight: 1,
  },
  {
    arbitrary: fc.record({
      kind: fc.constant("update-topic"),
      topic: fc.oneof(fewTopics, text),
      retention: fc.record(
        { ageMs: fc.option(safeNumber), bytes: fc.option(safeNumber) },
        { requiredKeys: [] },
      ),
    }),
    weight: 1,
  },
  { arbitrary: sessionCommand, weight: 10 },
  { arbitrary: consumerCommand, weight: 8 },
  { arbitrary: withSchedules(delayCommand), weight: 3 },
  { arbitrary: presenceCommand, weight: 3 },
  { arbitrary: transactionCommand, weight: 2 },
  { arbitrary: fc.record({ kind: fc.constant("reply"), topic: text, message: outgoingMessage }), weight: 1 },
  { arbitrary: accessCommand, weight: 2 },
  { arbitrary: retentionCommand, weight: 3 },
  { arbitrary: alarmCommand, weight: 5 },
  { arbitrary: fc.record({ kind: fc.constant("delete-topic"), topic: text }), weight: 1 },
  {
    arbitrary: fc.record(
      {
        kind: fc.constant("genesis"),
        streamTag: text,
        renews: text,
        through: safeNumber,
        afterCrash: fc.constant(true as const),
      },
      { requiredKeys: ["kind", "streamTag"] },
    ),
    weight: 1,
  },
  { arbitrary: fc.record({ kind: fc.constant("adopt-behaviour"), clusterVersion: safeNumber }), weight: 1 },
  { arbitrary: fc.record({ kind: fc.constant("correct-dates"), offsetMs: fc.maxSafeInteger() }), weight: 1 },
  {
    arbitrary: fc.record({
      kind: fc.constant("count-downtime"),
      stoppedMs: safeNumber,
      lengthMs: safeNumber,
      nextDelay: safeNumber,
    }),
    weight: 1,
  },
  { arbitrary: fc.record({ kind: fc.constant("erase-letters"), prefix: text }), weight: 1 },
  {
    arbitrary: fc.record({
      kind: fc.constant("import"),
      topic: text,
      autoCreate: fc.boolean(),
      after: safeNumber,
      messages: fc.array(outgoingMessage, { maxLength: 3 }),
    }),
    weight: 1,
  },
  {
    arbitrary: fc.record({
      kind: fc.constant("change-schemas"),
      set: fc.array(fc.record({ filter: text, text }), { maxLength: 3 }),
      remove: fc.array(text, { maxLength: 3 }),
    }),
    weight: 1,
  },
  {
    arbitrary: fc.oneof(
      fc.record({
        kind: fc.constant("redrive-refused"),
        place: letterPlace,
        topic: text,
        message: outgoingMessage,
        publisher: fc.option(fc.record({ kind: fc.constant("client"), user: text, clientId: text })),
        autoCreate: fc.boolean(),
      }),
      fc.record({
        kind: fc.constant("discard-refused"),
        place: fc.option(letterPlace),
        copy: fc.option(fc.record({ payload, contentType: text, properties })),
      }),
      fc.record({ kind: fc.constant("mark-refusals"), isFull: fc.boolean() }),
    ),
    weight: 3,
  },
  { arbitrary: fc.record({ kind: fc.constant("admit-edge"), name: text }), weight: 1 },
  {
    arbitrary: fc.record({
      kind: fc.constantFrom("end-topics", "evict-topics"),
      topics: fc.array(fc.record({ id: safeNumber, newestPosition: safeNumber }), { maxLength: 4 }),
    }),
    weight: 1,
  },
);

const violation = fc.record({ topic: text, reason: text, isDeadLettered: fc.boolean(), bridge: text });
const markedCommand = fc
  .tuple(anyCommand, fc.record({ violation, cannotBeTold: fc.constant(true) }, { requiredKeys: [] }))
  .map(([command, marks]): Command => ({ ...command, ...marks }));

export const anyEnvelope: fc.Arbitrary<Envelope> = fc.record(
  {
    origin: fc.string({ maxLength: 20 }),
    incarnation: safeNumber,
    sequence: safeNumber,
    timeMs: safeNumber,
    schemaRevision: safeNumber.filter((revision) => revision > 0),
    commands: fc.array(fc.oneof({ arbitrary: anyCommand, weight: 5 }, markedCommand), { maxLength: 8 }),
  },
  { requiredKeys: ["origin", "incarnation", "sequence", "timeMs", "commands"] },
);

/** An envelope whose header is always the same. */
export function envelopeOf(...commands: Command[]): Envelope {
  return { origin: "1", incarnation: 2, sequence: 3, timeMs: 1_790_000_000_000, commands };
}

/** Decodes the bytes, and returns the resulting error code, or "none" on success. */
export function codeOf(bytes: Uint8Array): string {
  return fatalCodeOf(() => decodeEnvelope(bytes));
}

/** The bytes of a whole envelope, from a fresh encoder unless one is given. */
export function encodeEnvelope(envelope: Envelope, encoder = new EnvelopeEncoder(0)): Uint8Array {
  const { origin, incarnation, deadline, recordsPublishers, schemaRevision } = envelope;
  encoder.begin(origin, incarnation, deadline, recordsPublishers, schemaRevision);
  for (const command of envelope.commands) encoder.add(command);
  return encoder.finish(envelope.sequence, envelope.timeMs);
}

/** Builds a command that publishes one message. `changes` overrides command fields, and `message` overrides message fields. */
export function publishOf(
  topic: string,
  body: string,
  changes: Partial<PublishCommand> = {},
  message: Partial<OutgoingMessage> = {},
): PublishCommand {
  const payload = Buffer.from(body);
  return {
    kind: "publish",
    topic,
    messages: [
      {
        payload,
        contentType: "",
        qos: 1,
        retain: false,
        expiresAtMs: 0,
        properties: new Uint8Array(0),
        ...message,
      },
    ],
    autoCreate: true,
    idempotency: null,
    sessionNumber: 0,
    receipt: null,
    ...changes,
  };
}
