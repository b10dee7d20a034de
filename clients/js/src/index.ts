/** The public API of `@jangada/client`. */

export type {
  Access,
  AccessDocument,
  ExportedAccess,
  Forceable,
  Grant,
  Granted,
  GrantReason,
  Grants,
  Issuer,
  IssuerChange,
  IssuerSettings,
  Issuers,
  Limits,
  ListedLimits,
  Right,
  UserLimits,
  WhyOptions,
} from "./administration/access.js";
export type {
  Alarm,
  AlarmChange,
  AlarmMessage,
  AlarmRule,
  AlarmSettings,
  Alarms,
  AlarmTopic,
  ListAlarmOptions,
  SetAlarmOptions,
} from "./administration/alarms.js";
export type {
  BridgeMapping,
  Consumer,
  ConsumerChange,
  ConsumerSettings,
  FailedJob,
  WebhookTest,
  WebhookTestResult,
} from "./administration/consumer-types.js";
export type { Consumers } from "./administration/consumers.js";
export type {
  ClearedMessages,
  DelayedMessages,
  DelayedSelection,
  WaitingMessage,
} from "./administration/delayed-messages.js";
export type { AddedDenyRules, DenyRule, DenyRules } from "./administration/deny-rules.js";
export type {
  ImportedReading,
  ImportedTopic,
  ImportOptions,
  ImportResult,
  Imports,
} from "./administration/imports.js";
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
} from "./administration/retention.js";
export type { NewRevocation, Revocation, Revocations, RevokedTokens } from "./administration/revocations.js";
export type {
  SchemaChange,
  SchemaSource,
  Schemas,
  SchemaTrial,
  TopicSchema,
} from "./administration/schemas.js";
export type {
  Group,
  GroupChange,
  GroupSettings,
  Share,
  ShareChange,
  ShareSettings,
  Shares,
} from "./administration/shares.js";
export type {
  DeletedTopics,
  Retention,
  RetentionChange,
  Topic,
  TopicSort,
  Topics,
} from "./administration/topics.js";
export type { Trace, TraceOptions } from "./administration/trace.js";
export type { ChangedUser, User, UserChange, UserSettings, Users } from "./administration/users.js";
export type { Identity } from "./authentication/login.js";
export type { Ticket, TicketOptions, TicketSource } from "./authentication/tickets.js";
export { type ClientErrorCode, type ErrorCode, JangadaError, type SchemaIssue } from "./base/errors.js";
export type { CloseOptions } from "./base/lifetime.js";
export {
  type ClientOptions,
  Jangada,
} from "./client.js";
export type { Fetch, Token } from "./credentials/credentials.js";
export type { HistoryOptions, RetainedOptions } from "./history/history.js";
export type { Series, SeriesList, SeriesListOptions, SeriesOptions, SeriesPoint } from "./history/series.js";
export type { ConsumeOptions, DoneOptions, Job, RetryOptions } from "./jobs/consume.js";
export type { AnyTopics, Received } from "./messages/declared-types.js";
export { defineTopics } from "./messages/define-topics.js";
export {
  type MessageRecord,
  type Publisher,
  type PublisherOptions,
  TopicMessage,
} from "./messages/message.js";
export type {
  Checked,
  InputOf,
  InvalidOptions,
  OnInvalid,
  OutputOf,
  Schema,
  TopicDeclaration,
} from "./messages/schema.js";
export { topic } from "./messages/topic.js";
export type { PayloadOf } from "./publishing/declared-writes.js";
export type { Delayed, DelayOptions } from "./publishing/delays.js";
export type {
  BatchOptions,
  CallOptions,
  Payload,
  Published,
  PublishedBatch,
  PublishOptions,
} from "./publishing/publishing.js";
export type { Reply, RequestOptions, RequestSchemas } from "./publishing/requesting.js";
export type {
  Committed,
  Conditional,
  Precondition,
  Transaction,
  TransactionMessage,
} from "./publishing/transactions.js";
export type { Change, PatchOptions, Updated, UpdateOptions } from "./publishing/values.js";
export type { Cancellable } from "./requests/managing.js";
export type { ConnectionState } from "./streams/follow.js";
export type { Gap } from "./streams/stream-item.js";
export type { PresenceOptions } from "./streams/stream-options.js";
export type { PositionOptions } from "./subscribing/position.js";
export type { Presence } from "./subscribing/presences.js";
export type { ReplyOptions, RequestHandler, Responder, RespondOptions } from "./subscribing/responding.js";
export type { Subscribed } from "./subscribing/stream-target.js";
export type { SubscribeOptions } from "./subscribing/subscribing.js";
export type { PendingSubscription, Subscription } from "./subscribing/subscription.js";
export type { PresencesOptions } from "./subscriptions.js";
export { onLoginChange } from "./tabs/login-changes.js";
export { Watcher } from "./watcher.js";
export type { WatchOptions } from "./watching/watch.js";
export type { Watched, WatchedValues } from "./watching/watched-values.js";
