/** The public types of `jangada/fastify`. They do not name @fastify/sse, which an app that does not stream need not have. */
import type { ClientOptions, Jangada } from "jangada";
import type { Broker, BrokerOptions } from "../server.js";
import type { SigningOptions } from "../streams/types.js";

declare module "fastify" {
  interface FastifyInstance {
    readonly jangada: AppJangada;
  }
}

/** The app's client. */
export interface AppJangada extends Jangada {
  /** `undefined` if the plugin has connected to a broker that runs elsewhere. */
  readonly broker: Broker | undefined;
}

type Login = Pick<ClientOptions, "token" | "user" | "password">;
type Without<Options> = { readonly [Name in keyof Options]?: undefined };

/** Fastify's `register` has an option `logLevel` too, which does not take `undefined`. */
type OwnOptions = Omit<BrokerOptions, "logLevel">;

export interface StartOptions extends SigningOptions, OwnOptions, Without<Login> {
  readonly logLevel?: NonNullable<BrokerOptions["logLevel"]>;
  readonly url?: undefined;
}

export interface ConnectOptions extends SigningOptions, Login, Without<OwnOptions> {
  /** The HTTP address of a node, or of several. */
  readonly url: string | URL | readonly (string | URL)[] | undefined;
}

export type JangadaOptions = StartOptions | ConnectOptions;
