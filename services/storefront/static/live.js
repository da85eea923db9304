// Keeps an order's progress up to date. Everything else in the storefront works without JavaScript.

const MAX_REQUESTS = 900;
const MAX_BACKOFF_SECONDS = 30;

const live = document.getElementById("live");
const reload = document.getElementById("reload");

const refreshSeconds = () => Number(live.firstElementChild.dataset.refreshSeconds);
const sleep = (seconds) => new Promise((resolve) => setTimeout(resolve, 1000 * seconds));

function show(html) {
  const section = new DOMParser().parseFromString(html, "text/html").body.firstElementChild;
  if (section.isEqualNode(live.firstElementChild)) return;

  const focusedId = document.activeElement.id;
  live.replaceChildren(section);
  document.getElementById(focusedId)?.focus();
}

let waitSeconds = refreshSeconds();
for (let count = 0; waitSeconds && count < MAX_REQUESTS; count++) {
  reload.hidden = waitSeconds === refreshSeconds();
  await sleep(waitSeconds);
  if (document.hidden) await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));

  // Back off, unless this request succeeds.
  waitSeconds = Math.min(2 * waitSeconds, MAX_BACKOFF_SECONDS);
  try {
    const response = await fetch(live.dataset.url, { redirect: "manual", signal: AbortSignal.timeout(15_000) });
    if (response.type === "opaqueredirect") break; // The session has ended. The link signs the customer in again.

    if (response.ok) {
      show(await response.text());
      waitSeconds = refreshSeconds();
    } else {
      waitSeconds = Math.max(waitSeconds, Number(response.headers.get("Retry-After")) || 0);
    }
  } catch {
    // The storefront cannot be reached at present.
  }
}
reload.hidden = !refreshSeconds();
