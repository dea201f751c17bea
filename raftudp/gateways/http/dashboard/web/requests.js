// Requests to the gateway. Addresses are relative, so a proxy can serve the page below a path.

const NO_GATEWAY = "The gateway does not answer.";
const SEE_SUMMARY = "See “What to do” at the top.";
const sleep = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));

/** Throws an Error with a sentence for the user, and with `status` if the gateway answered. */
async function request(method, address, { timeoutMs = 60_000, ...options } = {}) {
  const response = await fetch(address, { method, signal: AbortSignal.timeout(timeoutMs), ...options }).catch(() => {
    throw new Error(method === "GET" ? NO_GATEWAY : `${NO_GATEWAY} The request may or may not have been executed.`);
  });
  if (response.ok) return response;
  const { error = `A proxy answered with status ${response.status}.` } = await response.json().catch(() => ({}));
  if (response.status === 401) window.dispatchEvent(new Event("unauthorized"));
  throw Object.assign(new Error(errorText(error)), { status: response.status });
}

const getJson = async (address, options) => (await request("GET", address, options)).json();
const postJson = (address, fields, headers) => request("POST", address, { body: JSON.stringify(fields), headers });

/** Begins with a capital letter, unless it begins with a name such as ss-0. */
const asSentence = (text) => text.replace(/^[a-z](?=[a-z]* )/, (letter) => letter.toUpperCase());

/** The summary knows more than one request does. So where it is shown, only it gives advice. */
const errorText = (text) => asSentence($("summary").checkVisibility() ? text.replace(/\s*What to do:[^]*/, ` ${SEE_SUMMARY}`) : text);
