/** The public API of `@jangada/client`. */
export {
  type ClientOptions,
  Jangada,
  type PublishedBatch,
} from "./client.js";
export type { ConsumeOptions, DoneOptions, Job, RetryOptions } from "./consume.js";
export type { Token } from "./credentials.js";
export type { Delayed, DelayOptions } from "./delays.js";
export { type ClientErrorCode, JangadaError } from "./errors.js";
export type { ConnectionState } from "./follow.js";
export type { HistoryOptions } from "./history.js";
export type { Identity } from "./login.js";
export { onLoginChange } from "./login-changes.js";
export { TopicMessage } from "./message.js";
export type { Presence } from "./presences.js";
export type { Payload, Published, PublishOptions } from "./publishing.js";
export type { Reply, RequestOptions } from "./requesting.js";
export type { ReplyOptions, RequestHandler, RespondOptions } from "./responding.js";
export type {
  ListedRule,
  RetentionInForce,
  RetentionLimits,
  RetentionReason,
  RetentionRule,
  RetentionRules,
  RuleChange,
  RuleChangeOptions,
  RuleList,
} from "./retention.js";
export type { Series, SeriesOptions, SeriesPoint } from "./series.js";
export type { Gap } from "./stream-item.js";
export type { PresencesOptions, SubscribeOptions } from "./subscribing.js";
export type { Ticket, TicketOptions, TicketSource } from "./tickets.js";
export type { DeletedTopics, Retention, RetentionChange, Topic, TopicSort, Topics } from "./topics.js";
export type {
  Committed,
  Conditional,
  Precondition,
  Transaction,
  TransactionMessage,
} from "./transactions.js";
export type { Change, PatchOptions, Updated, UpdateOptions } from "./values.js";
