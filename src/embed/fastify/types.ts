/**
 * The public types of `jangada/fastify`. They do not reference @fastify/sse, which only apps that stream need
 * to install.
 */
import type { ClientOptions, Jangada } from "jangada";
import type { Broker, BrokerOptions } from "../server.ts";
import type { SigningOptions } from "../streams/types.ts";

declare module "fastify" {
  interface FastifyInstance {
    readonly jangada: AppJangada;
  }
}

/** The Jangada client that the plugin adds to a Fastify app as `app.jangada`. */
export interface AppJangada extends Jangada {
  /** The embedded broker, or `undefined` if the plugin is connected to a remote broker. */
  readonly broker: Broker | undefined;
}

type PluginCredentials = Pick<ClientOptions, "token" | "user" | "password">;
type Without<Options> = { readonly [Name in keyof Options]?: undefined };

/**
 * The `startBroker` options that the Fastify plugin accepts unchanged, which is all except `logLevel`.
 * Fastify's `register` has an option of that name too, and forbids `undefined` for it. `StartOptions`
 * therefore declares `logLevel` with a type that suits both.
 */
type OwnOptions = Omit<BrokerOptions, "logLevel">;

export interface StartOptions extends SigningOptions, OwnOptions, Without<PluginCredentials> {
  readonly logLevel?: NonNullable<BrokerOptions["logLevel"]>;
  readonly url?: undefined;
}

export interface ConnectOptions
  extends SigningOptions,
    PluginCredentials,
    Pick<OwnOptions, "topics">,
    Without<Omit<OwnOptions, "topics">> {
  /** The HTTP URL of the node to connect to, or a list of URLs of several nodes. */
  readonly url: string | URL | readonly (string | URL)[] | undefined;
}

export type JangadaOptions = StartOptions | ConnectOptions;
