/**
 * Lets a worker query the login service through its node's main process. Only that process has the
 * `authenticate` function, and the cache, rate limits and concurrency limit then apply to the whole node.
 */
import type { LoginQuestion } from "../login-question.js";
import type { Verdicts } from "../service/login-service.js";
import type { ServiceIdentity } from "../service/response.js";
import { type AuthenticationResponse, NodeRequests } from "./node-requests.js";

export function nodeVerdicts(
  ask: (question: LoginQuestion) => Promise<AuthenticationResponse<ServiceIdentity | null>>,
): Verdicts {
  const questions = new NodeRequests(ask);
  return { verdictOn: (question) => questions.ask(question, JSON.stringify(question).length) };
}
