/**
 * A worker has its node's own process ask the login service. Only that process has the host's function, and the cache, the guesses and
 * the open questions are then the whole node's.
 */
import type { LoginQuestion } from "../login-question.js";
import type { Accepted } from "../service/answer.js";
import type { Verdicts } from "../service/login-service.js";
import { type Answered, NodeQuestions } from "./node-questions.js";

export function nodeVerdicts(ask: (question: LoginQuestion) => Promise<Answered<Accepted | null>>): Verdicts {
  const questions = new NodeQuestions(ask);
  return { verdictOn: (question) => questions.ask(question, JSON.stringify(question).length) };
}
