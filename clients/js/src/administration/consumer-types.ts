/** Types for a consumer's settings and state. The field names match the HTTP API. */
import type * as Wire from "../wire.ts";

/** Makes every field of `Fields` optional, and allows it to be `undefined`. */
export type Optional<Fields> = { readonly [Name in keyof Fields]?: Fields[Name] | undefined };
/**
 * Makes every field of `Fields` optional and non-null. Used where `null` would mean the same as omitting the
 * field.
 */
export type Settable<Fields> = { readonly [Name in keyof Fields]?: NonNullable<Fields[Name]> | undefined };

export interface BridgeMapping extends Wire.BridgeMapping {}

/** The settings of a consumer. Omitted settings get their default values. */
export interface ConsumerSettings extends Settable<Omit<Wire.ConsumerSettings, "ownRetries">> {}

/**
 * A partial update of a consumer. Omitted settings are unchanged, and `null` resets a setting to its default.
 */
export interface ConsumerChange extends Optional<Omit<Wire.ConsumerChange, "ownRetries">> {}

type Retries = "maxAttempts" | "backoffSeconds";
type Common = "filters" | "from" | "to" | "as" | "body" | "order" | "maxOpen" | "ackWaitSeconds" | Retries;
/**
 * The names of the settings that do not apply to every kind of consumer, and so may be missing from a
 * response.
 */
type Extra = Exclude<keyof ConsumerSettings, Common>;

export interface Consumer extends Omit<Wire.Consumer, Extra>, Pick<ConsumerChange, Extra> {}

/** The settings for a test message. They override those of the saved webhook, if there is one. */
export interface WebhookTest extends Optional<Wire.WebhookTest> {}

export interface WebhookTestResult extends Wire.WebhookTestResult {}

export interface FailedJob extends Wire.FailedJob {}
