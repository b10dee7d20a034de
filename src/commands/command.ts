/**
 * The replicated commands: the only things that change state. Small frozen values, one discriminating field. They travel in
 * an envelope that names their origin, so that a retry is applied once.
 */
import type { AccessChange, Login } from "../access/model.js";

/** A message as its publisher gives it. Times are milliseconds since 1970. */
export interface OutgoingMessage {
  /** The payload, byte for byte. */
  readonly payload: Uint8Array;
  /** Media type, "" when the publisher gave none. */
  readonly contentType: string;
  /** QoS that subscribers see at most. */
  readonly qos: 0 | 1 | 2;
  /** Becomes the topic's retained message; an empty payload deletes it (MQTT 3.1.1, 3.3.1.3). */
  readonly retain: boolean;
  /** Not delivered at or after this time; 0 for never. */
  readonly expiresAtMs: number;
  /**
   * The MQTT 5 properties that travel with a message, as they stand in a packet (MQTT 5.0, 2.2.2) without their length: payload format
   * indicator, response topic, correlation data, user properties in their order. Content type and expiry have fields of their own. Empty for none.
   */
  readonly properties: Uint8Array;
}

export const NO_PROPERTIES: Uint8Array = new Uint8Array(0);

/** How long a topic keeps its messages; a missing field means the node's default. 0 bytes or ms is not allowed. */
export interface Retention {
  readonly ageMs?: number | undefined;
  readonly bytes?: number | undefined;
}

/** Appends messages to a topic, all of them or none. */
export interface PublishCommand {
  readonly kind: "publish";
  readonly topic: string;
  /** At least one. */
  readonly messages: readonly OutgoingMessage[];
  /** Whether a missing topic is made. */
  readonly autoCreate: boolean;
  /** With a key, a repeat of the same request gives the first answer. `digest` is a hash of the request (hex). */
  readonly idempotency: { readonly key: string; readonly digest: string } | null;
  /** Number of the session that publishes, for No Local (MQTT 5.0, 3.8.3.1); 0 without a session. */
  readonly publisher: number;
  /** Of the connection that publishes, so that it cannot overtake a later one. Only an envelope with a deadline carries it. */
  readonly epoch?: number | undefined;
  /**
   * QoS 2 of a kept session: appended unless the session has this packet identifier already, which is then remembered until
   * `release` (MQTT 5.0, 4.3.3, method B). Refused (`session_displaced`) when `epoch` is not the session's present one. `null` for all else.
   */
  readonly receipt: { readonly epoch: number; readonly packetId: number } | null;
}

/** A publish that takes effect later, in place of the waiting one with its topic and key. Since behaviour 6. */
export interface DelayCommand extends Omit<PublishCommand, "kind"> {
  readonly kind: "delay";
  readonly key: string;
  /** It is due this long after it is applied, by the log's time, and not before `atMs`. Either may be 0; see `DELAY_CORRECTION_MS_MAX` for both. */
  readonly delayMs: number;
  readonly atMs: number;
  /** Counted from when the messages are published, in place of their `expiresAtMs`; `null` for never. */
  readonly expirySeconds: number | null;
  /** For grants with `%c`; "" over HTTP. The actor's login and this id are checked again when it is due. */
  readonly clientId: string;
}

/** Removes a delayed publish that waits. Since behaviour 6. */
export interface CancelDelayCommand {
  readonly kind: "cancel-delay";
  readonly topic: string;
  readonly key: string;
}

export interface CreateTopicCommand {
  readonly kind: "create-topic";
  readonly topic: string;
  readonly retention: Retention;
  /** True: an existing topic is fine and stays as it is. Nodes of the first release say it for a subscription. */
  readonly ifMissing: boolean;
}

/** Replaces the given retention fields; `null` goes back to the node's default. */
export interface UpdateTopicCommand {
  readonly kind: "update-topic";
  readonly topic: string;
  readonly retention: {
    readonly ageMs?: number | null | undefined;
    readonly bytes?: number | null | undefined;
  };
}

export interface DeleteTopicCommand {
  readonly kind: "delete-topic";
  readonly topic: string;
}

/** Gives the stream its identity. A later genesis has an effect only if it `renews` the current tag. */
export interface GenesisCommand {
  readonly kind: "genesis";
  /** Four characters of [a-z0-9], part of every event id. */
  readonly streamTag: string;
  /** The tag to replace when a node resumes from an older copy of its directory; no effect unless it is the current tag. */
  readonly renews?: string;
}

/** Outlives its connection for ever: Session Expiry Interval 0xFFFFFFFF (MQTT 5.0, 3.1.2.11.2), Clean Session 0 of 3.1.1. */
export const SESSION_NEVER_EXPIRES = 0xffff_ffff;

/** The message published for a client that goes without a normal DISCONNECT (MQTT 5.0, 3.1.2.5). */
export interface Will {
  readonly topic: string;
  readonly payload: Uint8Array;
  readonly contentType: string;
  readonly qos: 0 | 1 | 2;
  readonly retain: boolean;
  /** As in `OutgoingMessage`. */
  readonly properties: Uint8Array;
  /** Message expiry from the moment it is published, seconds; 0 for never. */
  readonly expirySeconds: number;
  /** Delay after the end of the connection (3.1.3.2.2); an earlier end of the session publishes the will at once. */
  readonly delaySeconds: number;
}

/** A topic filter as a session holds it (MQTT 5.0, 3.8.3). */
export interface SubscriptionOptions {
  /** Without `$share/name/`. */
  readonly filter: string;
  /** Name of the share; "" for a subscription of its own. */
  readonly share: string;
  readonly qos: 0 | 1 | 2;
  readonly noLocal: boolean;
  readonly retainAsPublished: boolean;
  /** 0 send retained messages, 1 only if the subscription is new, 2 never (3.8.3.1). */
  readonly retainHandling: 0 | 1 | 2;
  /** 0 for none. */
  readonly subscriptionId: number;
  /** The parts of the filter that the client may read, where that is not all of it. No command carries it: the machine works it out. */
  readonly within?: readonly string[] | undefined;
}

/**
 * A client connects: takes over the session of its id or makes one (MQTT 5.0, 3.1.2.4). The envelope's origin and incarnation
 * become its owner. The connection before, wherever it is, is displaced; its will is published as 3.1.2.5 says.
 */
export interface OpenSessionCommand {
  readonly kind: "open-session";
  readonly clientId: string;
  /** An existing session is ended first (3.1.2.4). */
  readonly cleanStart: boolean;
  /** How long the session outlives its connection: 0 for not at all, `SESSION_NEVER_EXPIRES`. */
  readonly expirySeconds: number;
  readonly will: Will | null;
  /** Missing at an open node. Since behaviour 4. */
  readonly login?: Login;
  /** The node has no room for another topic under `$clients/`. Since behaviour 6. */
  readonly withoutTopic?: true;
  /** When CONNECT reached its node, by the log's time. It takes over no connection that came after it. Since behaviour 7. */
  readonly arrivedMs?: number;
  /**
   * With `arrivedMs`: the time of its node's last entry. A new leader may go on from an earlier time than that node's clock shows, so a
   * CONNECT that has waited for one takes over no connection that another node has got since.
   */
  readonly seenMs?: number;
}

/**
 * Identifies the connection behind a command. A command with an epoch that is not the session's present one does nothing
 * (`session_displaced`).
 */
interface OfSession {
  readonly session: number;
  readonly epoch: number;
}

/** The connection has ended. */
export interface CloseSessionCommand extends OfSession {
  readonly kind: "close-session";
  /** False after DISCONNECT with reason 0x00: the will is forgotten (3.1.2.5). */
  readonly withWill: boolean;
  /** From DISCONNECT; `null` keeps the session's interval. */
  readonly expirySeconds: number | null;
  /** The position up to which this connection was sent the live stream, at any QoS; 0 for none. */
  readonly sentThrough: number;
  /** For the message under `$clients/`; given only while the cluster announces clients. Since behaviour 6. */
  readonly reason?: string;
}

/** An operator's command: disconnects the client if it is connected; with `forget` the session ends too. The will is published. */
export interface DisplaceSessionCommand {
  readonly kind: "displace-session";
  readonly clientId: string;
  readonly forget: boolean;
}

/** Adds or replaces subscriptions of a kept session, or shared ones of any session. They match the messages after this command. */
export interface SubscribeCommand extends OfSession {
  readonly kind: "subscribe";
  readonly subscriptions: readonly SubscriptionOptions[];
}

export interface UnsubscribeCommand extends OfSession {
  readonly kind: "unsubscribe";
  readonly filters: readonly { readonly filter: string; readonly share: string }[];
}

/** PUBREL of a kept session: the packet identifier may be used for another message (MQTT 5.0, 4.3.3). */
export interface ReleaseCommand extends OfSession {
  readonly kind: "release";
  readonly packetId: number;
}

/** How far one session has come in one of its sources. `received` and `done` list deliveries of QoS 1 and 2. */
export interface SessionProgress extends OfSession {
  /** 0: the live stream. Else the number of a retained pass or of a share that the session is a member of. */
  readonly source: number;
  /** Everything of the source up to here is dealt with; a pass is over at its `asOf`. 0: no news (and always for a share). */
  readonly through: number;
  /** Highest position sent or passed over, of whatever QoS; 0: no news. */
  readonly sentThrough: number;
  /** Above `through`: PUBREC came (only PUBREL is sent from now on), in any order. */
  readonly received: readonly number[];
  /** Above `through`: PUBACK or PUBCOMP came, or never to be sent. */
  readonly done: readonly number[];
  /** Replaces the in-flight table that the session has of this source. Since behaviour 3. */
  readonly inflight?: InflightTable;
  /** Of a share: how many messages of QoS 1 and 2 the member may hold from now on. Since behaviour 6. */
  readonly window?: number;
  /** Of a share: this connection has open exchanges for these positions only, so the share takes its other messages back. Since behaviour 6. */
  readonly begun?: readonly number[];
}

/** The open exchanges of a source up to a position; every other delivery up to there is done. Of a share: those of QoS 2, and `through` is 0. */
export interface InflightTable {
  readonly through: number;
  readonly exchanges: readonly OpenExchange[];
}

/** An exchange with a client, with all that another node needs to go on with it. */
export interface OpenExchange {
  readonly source: number;
  readonly position: number;
  readonly packetId: number;
  readonly qos: 1 | 2;
  /** The identifier that this copy of the message carries, 0 for none; `null` for those of all subscriptions that match. */
  readonly subscriptionId: number | null;
  /** PUBREC came. */
  readonly received: boolean;
}

/** The collected acknowledgements of one node's clients. Entries of displaced epochs are ignored. */
export interface ProgressCommand {
  readonly kind: "progress";
  readonly entries: readonly SessionProgress[];
}

/** The envelope's origin has started: connections of its earlier incarnations are gone. */
export interface NodeUpCommand {
  readonly kind: "node-up";
  /** `host:port` where its MQTT clients go, for Server Reference; "" when it does not say. */
  readonly mqtt: string;
}

/** The group has not heard of a node for long: its connections count as lost. It may prove otherwise with its next command. */
export interface NodeDownCommand {
  readonly kind: "node-down";
  readonly node: string;
  readonly incarnation: number;
}

/** Only advances the log's time, so that due wills, delayed publishes and expiries happen. */
export interface TickCommand {
  readonly kind: "tick";
}

/**
 * All members know this behaviour, and from here on the group has it (state-machine/behaviour.ts). No node may propose it, nor any command below,
 * before every member can read it.
 */
export interface AdoptBehaviourCommand {
  readonly kind: "adopt-behaviour";
  readonly behaviour: number;
}

/** A topic that a publish made, and the position of its newest message. */
export interface EmptyTopic {
  readonly id: number;
  readonly newestPosition: number;
}

/** Ends topics whose messages are all gone, unless a topic has other state left or has got a message since. */
export interface EndTopicsCommand {
  readonly kind: "end-topics";
  readonly topics: readonly EmptyTopic[];
}

/** Gives an edge an incarnation, unless it has one. A `node-down` for an edge forgets it again. Since behaviour 6. */
export interface AdmitEdgeCommand {
  readonly kind: "admit-edge";
  readonly name: string;
}

/** The commands that only members propose. */
export type UpkeepCommand = AdoptBehaviourCommand | EndTopicsCommand | AdmitEdgeCommand;

/** The commands about sessions and about the nodes that serve them. */
export type SessionCommand =
  | OpenSessionCommand
  | CloseSessionCommand
  | DisplaceSessionCommand
  | SubscribeCommand
  | UnsubscribeCommand
  | ReleaseCommand
  | ProgressCommand
  | NodeUpCommand
  | NodeDownCommand
  | TickCommand;

/** Changes users, grants, limits and issuers: all of the changes or none. Since behaviour 4. */
export interface ChangeAccessCommand {
  readonly kind: "change-access";
  readonly changes: readonly AccessChange[];
}

/** Ends the login of one cookie, and so of its copies. Since behaviour 6. */
export interface LogOutCommand {
  readonly kind: "log-out";
  readonly user: string;
  readonly cookie: string;
  readonly expiresAtMs: number;
}

/** Times are in milliseconds. */
export interface ConsumerSettings {
  readonly filters: readonly string[];
  /** The user with whose grants it reads; "" to read everything. */
  readonly user: string;
  /** The users and groups that may pull, besides `user` and administrators. Without it the grants decide. Since behaviour 7. */
  readonly workers?: readonly string[];
  /** "topic": each topic has at most one open job, and its messages come in order. */
  readonly order: "none" | "topic";
  readonly maxOpen: number;
  /** The length of a lease, and the time that an endpoint has to answer. */
  readonly ackWaitMs: number;
  readonly maxAttempts: number;
  /** The pause after the first failed attempt, after the second, and so on. */
  readonly backoffMs: readonly number[];
  /** An operator gave `maxAttempts` or `backoffMs`, so an endpoint's 500 always spends an attempt. Since behaviour 7. */
  readonly hasOwnRetries?: true;
  /** When the endpoint has taken nothing for so long, a message that it keeps refusing is given up. Since behaviour 7. */
  readonly giveUpMs?: number;
  /** Where it is pushed, with its secrets, as JSON that the state machine does not read; "" if workers pull it. */
  readonly destination: string;
}

/** A `seek` beyond the head means the head. */
export const SEEK_LATEST = 2 ** 52;

/** Makes or changes a consumer. */
export interface PutConsumerCommand {
  readonly kind: "put-consumer";
  readonly name: string;
  /** That of the consumer which the submitter saw, 0 for none. With any other the command fails (`consumer_changed`). */
  readonly revision: number;
  readonly settings: ConsumerSettings;
  /** The consumer goes on after this position; `null` leaves it where it is, and a new one at the head. */
  readonly seek: number | null;
  readonly isPaused: boolean | null;
  /** Its dead letters are offered again. */
  readonly redrives: boolean;
}

interface OfConsumer {
  /** Its number. */
  readonly consumer: number;
}

/** Leases up to `max` jobs. If there are none, the pull waits in the state. A `max` of 0 withdraws the pull that waits. */
export interface PullCommand extends OfConsumer {
  readonly kind: "pull";
  /** Unique within the submitting process. */
  readonly pull: number;
  readonly max: number;
  readonly waitMs: number;
}

/**
 * Workers say the first four. A node gives back a job that it did not deliver ("release"), and drops one that is not to be
 * delivered ("skip") or whose message retention has removed ("lost"). With "failed" the machine decides whether the message or the endpoint is
 * to blame; since behaviour 7. The order is part of the format.
 */
export const ACK_OUTCOMES = ["done", "retry", "extend", "dead", "release", "skip", "lost", "failed"] as const;

export interface Acknowledgement {
  readonly job: number;
  readonly lease: number;
  readonly outcome: (typeof ACK_OUTCOMES)[number];
  /** For "retry"; `null` for the consumer's back-off. For "failed", the least rest that the endpoint has asked for. */
  readonly afterMs: number | null;
  /** For "retry", "dead" and "failed"; may be "". */
  readonly reason: string;
}

export interface AckCommand extends OfConsumer {
  readonly kind: "ack";
  readonly acks: readonly Acknowledgement[];
}

/** Where a job's message is stored. */
export interface JobSource {
  readonly position: number;
  readonly topicId: number;
  /** The id of the topic in whose order it goes. For a dead letter that is the original's. */
  readonly lane: number;
  /** Of its payload and properties. */
  readonly bytes: number;
}

/** The leader adds a page of the backlog, or of the dead letters, to the consumer's table. */
export interface FillCommand extends OfConsumer {
  readonly kind: "fill";
  readonly revision: number;
  readonly isRedrive: boolean;
  /** `jobs` are all its messages above `after` and up to `through`. */
  readonly after: number;
  readonly through: number;
  /** The highest position above `after` at which the leader's retention has removed a matching message; 0 for none. */
  readonly trimmedThrough: number;
  readonly jobs: readonly JobSource[];
  /** The leader has passed over the topics with bookmarks, as of this `Consumer.nextNumber`. Since behaviour 7. */
  readonly asOf?: number;
}

/** `jobs` are all the messages of a bookmark's topic from its position up to `through`. */
export interface LaneFill {
  /** Its number. */
  readonly bookmark: number;
  readonly through: number;
  readonly jobs: readonly JobSource[];
}

/** The leader adds the next messages of topics whose lanes have run low. Since behaviour 7. */
export interface FillLanesCommand extends OfConsumer {
  readonly kind: "fill-lanes";
  readonly revision: number;
  /** Retention has removed some of their messages. */
  readonly hasLoss: boolean;
  readonly lanes: readonly LaneFill[];
}

/** A dead letter. No other letter of its topic lies above `after` and below it; the closer `after` is to the one before, the less the state has to keep. */
export interface LetterSource extends JobSource {
  readonly after: number;
}

/**
 * An operator redrives or discards one job. It fails with `job_not_found` if the job is finished or the letter no longer dead. An
 * unfinished job that is redriven is tried now, and a dead letter becomes a job again. Since behaviour 7.
 */
export interface SteerJobCommand extends OfConsumer {
  readonly kind: "steer-job";
  readonly action: "redrive" | "discard";
  /** The number of an unfinished job, one dead letter, or all of them. */
  readonly target: number | LetterSource | "letters";
}

/** The leader supplies the dead letter of a job that has failed, since the machine holds no bodies. */
export interface BuryCommand extends OfConsumer {
  readonly kind: "bury";
  readonly job: number;
  /** `null` if the message is gone. */
  readonly letter: Pick<OutgoingMessage, "payload" | "contentType" | "properties"> | null;
}

/** A message that a bridge has got from the other broker. It counts only from the process that has claimed the bridge. */
export interface ReceiveCommand extends OfConsumer {
  readonly kind: "receive";
  readonly topic: string;
  readonly autoCreate: boolean;
  readonly message: OutgoingMessage;
}

/**
 * "gone" pauses the consumer. The last three are a bridge's: "linked" has the protocol as its reason, "refused" counts a message
 * that came in and cannot be stored, and "note" only sets the last error. The order is part of the format.
 */
export const ENDPOINT_STATES = ["up", "down", "gone", "linked", "refused", "note"] as const;

/** The pushing process says how the endpoint is doing, so that every node can show it. */
export interface ReportPushCommand extends OfConsumer {
  readonly kind: "report-push";
  readonly revision: number;
  readonly endpoint: (typeof ENDPOINT_STATES)[number];
  readonly reason: string;
}

/** Since behaviour 6. With "claim-push" the submitting process takes over the pushing, and the leases of the one before end. */
export type ConsumerCommand =
  | PutConsumerCommand
  | (OfConsumer & { readonly kind: "delete-consumer" })
  | PullCommand
  | AckCommand
  | FillCommand
  | FillLanesCommand
  | SteerJobCommand
  | BuryCommand
  | ReceiveCommand
  | (OfConsumer & { readonly kind: "claim-push" })
  | ReportPushCommand;

/** A connection of the submitting process begins to hold a presence. The first holder gives the topic its retained message. */
export interface HoldPresenceCommand {
  readonly kind: "hold-presence";
  /** Unique within the process. */
  readonly hold: number;
  readonly topic: string;
  readonly graceMs: number;
  /** For grants with `%c`; "" for a stream. */
  readonly clientId: string;
  readonly autoCreate: boolean;
  readonly info: string | null;
}

/** Since behaviour 6. "announce-clients" turns the messages under `$clients/` on or off. */
export type PresenceCommand =
  | HoldPresenceCommand
  | { readonly kind: "release-presence"; readonly hold: number }
  | { readonly kind: "announce-clients"; readonly isOn: boolean };

/** The client for which a node submits a publish or an act of management. Since behaviour 6. */
export interface Actor {
  /** The revision of the rules by which the node allowed the command. The machine checks again if they have changed since. */
  readonly revision: number;
  /** `null` for the login of the session that publishes. */
  readonly login: Login | null;
}

export type Command = { readonly actor?: Actor } & (
  | ChangeAccessCommand
  | ConsumerCommand
  | PresenceCommand
  | LogOutCommand
  | PublishCommand
  | DelayCommand
  | CancelDelayCommand
  | CreateTopicCommand
  | UpdateTopicCommand
  | DeleteTopicCommand
  | GenesisCommand
  | SessionCommand
  | UpkeepCommand
);

/** The fraction by which the log's time may run fast or slow to approach the wall clocks. */
export const SLEW = 0.05;

/** The commands of a late envelope are refused, because their senders may have given up and gone on elsewhere. */
export interface Deadline {
  /** By the log's time. */
  readonly atMs: number;
  /** Callers still waited for the envelope before. If that one is late, so is this, or their later commands would come first. */
  readonly follows: boolean;
  /** It was made before its node found the present leader. */
  readonly hasOutlivedLeader?: true;
}

/**
 * One proposal. `origin`, `incarnation` and `sequence` make it exactly-once: a node's incarnation grows at each start, its
 * sequences are 1, 2, 3, ... within one; the machine applies a sequence only right after its predecessor.
 */
export interface Envelope {
  readonly origin: string;
  readonly incarnation: number;
  readonly sequence: number;
  /** The log's time when the leader appended it; the machine never lets time move backwards. */
  readonly timeMs: number;
  /** How much the log's time may have to gain on the true time, at the rate `SLEW`. Comes with a deadline. */
  readonly lagMs?: number;
  /** Since behaviour 7. */
  readonly deadline?: Deadline;
  readonly commands: readonly Command[];
}

/** Beside a `delayMs`, an `atMs` is the node's correction by its wall clock. It adds this much at most, so that a wrong clock does no harm. */
export const DELAY_CORRECTION_MS_MAX = 100;
