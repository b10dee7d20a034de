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
} from "./administration/access.ts";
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
} from "./administration/alarms.ts";
export type {
  BridgeMapping,
  Consumer,
  ConsumerChange,
  ConsumerSettings,
  FailedJob,
  WebhookTest,
  WebhookTestResult,
} from "./administration/consumer-types.ts";
export type { Consumers } from "./administration/consumers.ts";
export type {
  ClearedMessages,
  DelayedMessages,
  DelayedSelection,
  WaitingMessage,
} from "./administration/delayed-messages.ts";
export type { AddedDenyRules, DenyRule, DenyRules } from "./administration/deny-rules.ts";
export type {
  ImportedReading,
  ImportedTopic,
  ImportOptions,
  ImportResult,
  Imports,
} from "./administration/imports.ts";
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
} from "./administration/retention.ts";
export type { NewRevocation, Revocation, Revocations, RevokedTokens } from "./administration/revocations.ts";
export type {
  SchemaChange,
  SchemaChangeOptions,
  SchemaSource,
  Schemas,
  SchemaTrial,
  TopicSchema,
} from "./administration/schemas.ts";
export type {
  Group,
  GroupChange,
  GroupSettings,
  Share,
  ShareChange,
  ShareSettings,
  Shares,
} from "./administration/shares.ts";
export type {
  DeletedTopics,
  Retention,
  RetentionChange,
  Topic,
  TopicSort,
  Topics,
} from "./administration/topics.ts";
export type { Trace, TraceOptions } from "./administration/trace.ts";
export type { ChangedUser, User, UserChange, UserSettings, Users } from "./administration/users.ts";
export type { Identity } from "./authentication/login.ts";
export type { Ticket, TicketOptions, TicketSource } from "./authentication/tickets.ts";
export { type ClientErrorCode, type ErrorCode, JangadaError, type SchemaIssue } from "./base/errors.ts";
export type { CloseOptions } from "./base/lifetime.ts";
export {
  type ClientOptions,
  Jangada,
} from "./client.ts";
export type { Fetch, Token } from "./credentials/credentials.ts";
export type { HistoryOptions, RetainedOptions } from "./history/history.ts";
export type { Series, SeriesList, SeriesListOptions, SeriesOptions, SeriesPoint } from "./history/series.ts";
export type { ConsumeOptions, DoneOptions, Job, RetryOptions } from "./jobs/consume.ts";
export type { AnyTopics, Received } from "./messages/declared-types.ts";
export { defineTopics } from "./messages/define-topics.ts";
export {
  type MessageRecord,
  type Publisher,
  type PublisherOptions,
  TopicMessage,
} from "./messages/message.ts";
export type {
  Checked,
  InputOf,
  InvalidOptions,
  OnInvalid,
  OutputOf,
  Schema,
  TopicDeclaration,
} from "./messages/schema.ts";
export { topic } from "./messages/topic.ts";
export type { PayloadOf } from "./publishing/declared-writes.ts";
export type { Delayed, DelayOptions } from "./publishing/delays.ts";
export type { PatchOptions } from "./publishing/patching.ts";
export type {
  BatchOptions,
  CallOptions,
  Payload,
  Published,
  PublishedBatch,
  PublishOptions,
} from "./publishing/publishing.ts";
export type { Reply, RequestOptions, RequestSchemas } from "./publishing/requesting.ts";
export type {
  Committed,
  Conditional,
  Precondition,
  Transaction,
  TransactionMessage,
} from "./publishing/transactions.ts";
export type { Change, Updated, UpdateOptions } from "./publishing/values.ts";
export type { Cancellable } from "./requests/managing.ts";
export type { ConnectionState } from "./streams/follow.ts";
export type { Gap } from "./streams/stream-item.ts";
export type { PresenceOptions } from "./streams/stream-options.ts";
export type { PositionOptions } from "./subscribing/position.ts";
export type { Presence } from "./subscribing/presences.ts";
export type { ReplyOptions, RequestHandler, Responder, RespondOptions } from "./subscribing/responding.ts";
export type { Subscribed } from "./subscribing/stream-target.ts";
export type { SubscribeOptions } from "./subscribing/subscribing.ts";
export type { PendingSubscription, Subscription } from "./subscribing/subscription.ts";
export type { PresencesOptions } from "./subscriptions.ts";
export { onLoginChange } from "./tabs/login-changes.ts";
export { Watcher } from "./watcher.ts";
export type { ReachOptions } from "./watching/reaching.ts";
export type { PendingWatch, Watch, WatchOptions } from "./watching/watch.ts";
export type { Watched, WatchedValues } from "./watching/watched-values.ts";
