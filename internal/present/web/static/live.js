// Keeps an open page up to date: the server sends its content again when something changed, and
// idiomorph changes only what differs, so that focus, selection and scrolling stay.
// The server also sends the fleet's summary each second. Without it, the page says that it is old.
'use strict';
(() => {
  // How long the server may be silent, in milliseconds: usually, and after the connection broke.
  const silenceLimit = 8000;
  const brokenLimit = 2500;
  // How long a planned reboot explains the silence.
  const rebootLimit = 20 * 60 * 1000;

  const [main, summary, lost, reboot, live, icon] = ['main', 'summary', 'lost', 'reboot', 'live', 'icon'].map((id) => document.getElementById(id));
  const body = document.body;
  const hasLiveContent = 'live' in body.dataset;
  let source;
  let heard = Date.now(); // unlike a timer, this clock also runs while the device sleeps
  let connected = 0; // when the present connection was asked for
  let broken = false;
  const isLost = () => body.classList.contains('lost');

  const show = (html) => Idiomorph.morph(main, html, {
    morphStyle: 'innerHTML',
    ignoreActiveValue: true,
    // What somebody opened stays open.
    callbacks: { beforeAttributeUpdated: (name, node) => !(name === 'open' && node.tagName === 'DETAILS') },
  });

  const showTab = (headline, href) => {
    const title = headline + ' - ' + body.dataset.title;
    if (document.title !== title) document.title = title;
    if (icon.getAttribute('href') !== href) icon.setAttribute('href', href);
  };

  const showSummary = (html) => {
    Idiomorph.morph(summary, html, { morphStyle: 'innerHTML' });
    const state = summary.firstElementChild.dataset;
    // After an upgrade, the new content needs the new style sheet.
    if (hasLiveContent && state.version !== body.dataset.version) location.reload();
    heard = Date.now();
    lost.hidden = true;
    reboot.hidden = true;
    live.hidden = false;
    body.classList.remove('lost');
    body.classList.toggle('old', 'old' in state);
    showTab(state.headline, state.icon);
  };

  const showLost = () => {
    const at = new Date(heard);
    const text = at.toDateString() === new Date().toDateString() ? at.toLocaleTimeString() : at.toLocaleString();
    const time = lost.querySelector('time');
    if (time.textContent !== text) time.textContent = text;
    // The server of this page may run on the host that is rebooting.
    const planned = Date.now() - heard < rebootLimit && summary.firstElementChild.dataset.reboot;
    if (planned && reboot.hidden) reboot.firstElementChild.textContent = planned;
    reboot.hidden = !planned;
    lost.hidden = Boolean(planned);
    body.classList.add('old', 'lost');
    showTab(planned || 'No connection', lost.querySelector('img').getAttribute('src'));
  };

  const follow = () => {
    if (source) source.close();
    const events = new EventSource(hasLiveContent ? '/live' + location.pathname + location.search : '/live/summary');
    let hasContent = !hasLiveContent;
    let isPaused = false; // the server has ended the stream on purpose, and the browser asks again
    source = events;
    connected = Date.now();
    events.addEventListener('page', (event) => { show(event.data); hasContent = true; });
    events.addEventListener('summary', (event) => {
      check(); // after a sleep, this event can be as old as the page
      // A page that was lost stays so until its content is new too.
      if (source !== events || (isLost() && !hasContent)) return;
      broken = false;
      showSummary(event.data);
    });
    events.addEventListener('pause', () => { isPaused = true; });
    events.addEventListener('error', async () => {
      broken = !isPaused;
      isPaused = false;
      if (events.readyState !== EventSource.CLOSED) return;
      // Only a session that has ended needs a new page. The error page of a proxy would never come back by itself.
      const answer = await fetch('/runs', { method: 'HEAD' }).catch(() => null);
      if (answer && answer.status === 403) location.reload();
    });
  };

  const check = () => {
    const now = Date.now();
    if (now - heard < (broken ? brokenLimit : silenceLimit)) return;
    const wasCurrent = !isLost();
    showLost();
    if (wasCurrent || now - connected > (source.readyState === EventSource.CLOSED ? brokenLimit : 2 * silenceLimit)) follow();
  };

  // A search shows its matches while somebody types.
  let wait;
  const search = async () => {
    const form = document.querySelector('form.search');
    const query = new URLSearchParams(new FormData(form));
    if (!query.get('q')) query.delete('q');
    history.replaceState(null, '', query.size ? '/?' + query : '/');
    const answer = await fetch(location.href, { headers: { 'X-Content': 'main' } }).catch(() => null);
    if (answer && answer.ok) show(await answer.text());
    follow();
  };
  document.addEventListener('input', (event) => {
    if (event.target.id !== 'q') return;
    clearTimeout(wait);
    wait = setTimeout(search, 150);
  });
  document.addEventListener('keydown', (event) => {
    const field = document.getElementById('q');
    if (event.key !== '/' || !field || event.target.matches('input, textarea')) return;
    event.preventDefault();
    field.focus();
  });

  follow();
  setInterval(check, 500);
  document.addEventListener('visibilitychange', check);
  addEventListener('pagehide', () => source.close());
  // The browser may have kept this page since before its access ended.
  addEventListener('pageshow', (event) => {
    if (!event.persisted) return;
    body.hidden = true;
    location.reload();
  });
})();
