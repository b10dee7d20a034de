/** The former name of `TcpProxy`. */
export { type LinkState, TcpProxy as LinkProxy } from "./tcp-proxy.js";
