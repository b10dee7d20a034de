/** The settings and the state of a consumer, with the names that the nodes' routes give them. */
import type * as Wire from "./wire.js";

/** Every field may be left out, or `undefined`. */
export type Optional<Fields> = { readonly [Name in keyof Fields]?: Fields[Name] | undefined };
/** The same without `null`, where that would mean no more than leaving the field out. */
export type Settable<Fields> = { readonly [Name in keyof Fields]?: NonNullable<Fields[Name]> | undefined };

export interface BridgeMapping extends Wire.BridgeMapping {}

/** A setting that is left out has its default. */
export interface ConsumerSettings extends Settable<Omit<Wire.ConsumerSettings, "ownRetries">> {}

/** A setting that is left out stays, and `null` gives it its default. */
export interface ConsumerChange extends Optional<Omit<Wire.ConsumerChange, "ownRetries">> {}

type Retries = "maxAttempts" | "backoffSeconds";
type Common = "filters" | "from" | "to" | "as" | "body" | "order" | "maxOpen" | "ackWaitSeconds" | Retries;
/** The settings that only some consumers have. */
type Extra = Exclude<keyof ConsumerSettings, Common>;

export interface Consumer extends Omit<Wire.Consumer, Extra>, Pick<ConsumerChange, Extra> {}

export interface FailedJob extends Wire.FailedJob {}
