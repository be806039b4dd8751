/*
 * t_mailbox.c
 *    Requests and replies between processes, and what a death costs.
 */
#include "server.h"

/* system */
#include <poll.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <sys/wait.h>
#include <unistd.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"

/* this layer and below */
#include "await_wakeup.h"
#include "storage/ipc/mailbox.h"
#include "storage/ipc/ring.h"
#include "storage/ipc/slotpage.h"
#include "storage/ipc/wakeup.h"
#include "subsystem_doubles.h"

#define DEADLINE_MS 120000
#define CHANNEL MAILBOX_TOKENS

/* in a child, where cmocka's checks would go nowhere */
#define CHECK(condition) \
	do \
	{ \
		if (!(condition)) \
		{ \
			fprintf(stderr, "%s:%d: %s\n", __FILE__, __LINE__, #condition); \
			_exit(3); \
		} \
	} while (0)

static const ControlSizes sizes = {
	.nslots = 70,
	.max_request_bytes = 4096,
};

static int
setup(void **state)
{
	return control_create(&sizes, double_subsystems) && ring_create_fds() ? 0 :
																			-1;
}

static int
teardown(void **state)
{
	ring_close_fds();
	control_destroy();
	return 0;
}

static pid_t
start(int *slot, void (*run)(void))
{
	pid_t pid;

	*slot = control_claim_slot();
	assert_true(*slot >= 0);
	atomic_store(&control_slot(*slot)->nstreams, 0);
	pid = fork();
	assert_true(pid >= 0);
	if (pid == 0)
	{
		alarm(DEADLINE_MS / 1000);
		control_attach_slot(*slot);
		run();
		_exit(0);
	}
	return pid;
}

/* In a child: tell the test that the step it waits for is done. */
static void
announce(void)
{
	atomic_store(&control_self()->nstreams, 1);
}

/* Wait until the child in this slot has called announce(). */
static void
await_announcement(int slot)
{
	int64_t deadline = clock_monotonic_ms() + DEADLINE_MS;

	while (atomic_load(&control_slot(slot)->nstreams) == 0)
	{
		assert_true(clock_monotonic_ms() < deadline);
		usleep(1000);
	}
}

static void
assert_ends_well(pid_t pid, int slot)
{
	int status;

	assert_int_equal(waitpid(pid, &status, 0), pid);
	assert_int_equal(status, 0);
	control_reap_slot(slot);
}

static void
end_now(pid_t pid, int slot)
{
	kill(pid, SIGKILL);
	assert_int_equal(waitpid(pid, NULL, 0), pid);
	control_reap_slot(slot);
}

static MailboxState
await(MailboxChannel channel, Bytes *answer)
{
	MailboxState state;

	while ((state = mailbox_poll(channel, answer)) == MAILBOX_WAITING)
		CHECK(await_wakeup(DEADLINE_MS));
	return state;
}

/* ---- services ---- */

/* Replies with the request reversed, until somebody asks for the end. */
static void
run_service(void)
{
	MailboxRequest request;

	mailbox_serve(CHANNEL);
	for (;;)
	{
		while (mailbox_next(CHANNEL, &request))
		{
			uint8_t answer[MAILBOX_MAX_BYTES];

			for (size_t i = 0; i < request.text.len; i++)
				answer[i] = request.text.data[request.text.len - 1 - i];
			mailbox_reply(CHANNEL, request.slot, request.id,
						  bytes_make(answer, request.text.len));
			if (request.text.len == 3)
				return;
		}
		CHECK(await_wakeup(DEADLINE_MS));
	}
}

/* Takes one request and says so, but never replies. */
static void
run_silent_service(void)
{
	MailboxRequest request;

	mailbox_serve(CHANNEL);
	while (!mailbox_next(CHANNEL, &request))
		CHECK(await_wakeup(DEADLINE_MS));
	announce();
	for (;;)
		pause();
}

/* ---- requesters ---- */

static void
run_ask_often(void)
{
	static uint8_t text[MAILBOX_MAX_BYTES];
	Bytes answer;

	for (size_t i = 0; i < 500; i++)
	{
		size_t len = i % 7 == 0 ? MAILBOX_MAX_BYTES : 4 + i;

		memset(text, (int) getpid() & 0x7f, len);
		text[0] = (uint8_t) i;
		mailbox_send(CHANNEL, bytes_make(text, len));
		CHECK(await(CHANNEL, &answer) == MAILBOX_REPLIED);
		CHECK(answer.len == len && answer.data[len - 1] == (uint8_t) i);
		CHECK(memcmp(answer.data, text + 1, len - 1) == 0);
		mailbox_wipe(CHANNEL);
		CHECK(answer.data[0] == 0 && answer.data[len - 1] == 0);
		CHECK(mailbox_poll(CHANNEL, &answer) == MAILBOX_WAITING);
	}
}

static void
run_ask_and_lose(void)
{
	Bytes answer;

	mailbox_send(CHANNEL, bytes_from_cstr("question"));
	CHECK(await(CHANNEL, &answer) == MAILBOX_LOST);
	/* the next service answers */
	mailbox_send(CHANNEL, bytes_from_cstr("again"));
	CHECK(await(CHANNEL, &answer) == MAILBOX_REPLIED);
	CHECK(bytes_equal(answer, bytes_from_cstr("niaga")));
	/* the slot's next owner would find the end of a longer text */
	mailbox_send(CHANNEL, bytes_from_cstr("so"));
	CHECK(await(CHANNEL, &answer) == MAILBOX_REPLIED);
	CHECK(memcmp(answer.data, "os\0\0\0", 5) == 0);
}

static void
run_ask_end(void)
{
	Bytes answer;

	mailbox_send(CHANNEL, bytes_from_cstr("end"));
	announce();
	CHECK(await(CHANNEL, &answer) == MAILBOX_REPLIED);
}

static void
run_ask_and_sleep(void)
{
	mailbox_send(CHANNEL, bytes_from_cstr("nobody hears this"));
	announce();
	for (;;)
		pause();
}

/* ---- tests ---- */

static void
test_requests_of_many(void **state)
{
	int service_slot;
	int slots[6];
	pid_t pids[6];
	pid_t service = start(&service_slot, run_service);

	for (size_t i = 0; i < lengthof(pids); i++)
		pids[i] = start(&slots[i], run_ask_often);
	for (size_t i = 0; i < lengthof(pids); i++)
		assert_ends_well(pids[i], slots[i]);
	pids[0] = start(&slots[0], run_ask_end);
	assert_ends_well(pids[0], slots[0]);
	assert_ends_well(service, service_slot);
}

static void
test_death_of_the_service(void **state)
{
	int slot;
	int service_slot;
	pid_t service = start(&service_slot, run_silent_service);
	pid_t requester = start(&slot, run_ask_and_lose);

	await_announcement(service_slot);
	end_now(service, service_slot);
	service = start(&service_slot, run_service);
	assert_ends_well(requester, slot);
	requester = start(&slot, run_ask_end);
	assert_ends_well(requester, slot);
	assert_ends_well(service, service_slot);
}

static void
test_request_waits_for_a_service(void **state)
{
	int slot;
	int service_slot;
	pid_t requester = start(&slot, run_ask_end);
	pid_t service;

	await_announcement(slot);
	service = start(&service_slot, run_service);
	assert_ends_well(requester, slot);
	assert_ends_well(service, service_slot);
}

/* The successor is answered, and gets nothing of what was for the dead one. */
static void
test_death_of_a_requester(void **state)
{
	int slot;
	int service_slot;
	pid_t service;
	pid_t requester = start(&slot, run_ask_and_sleep);

	await_announcement(slot);
	end_now(requester, slot);
	service = start(&service_slot, run_service);
	for (uint32_t i = 0; i < sizes.nslots; i++)
	{
		requester = start(&slot, run_ask_often);
		assert_ends_well(requester, slot);
	}
	requester = start(&slot, run_ask_end);
	assert_ends_well(requester, slot);
	assert_ends_well(service, service_slot);
}

static void
run_ask_and_end(void)
{
	mailbox_send(CHANNEL, BYTES_LITERAL("whose password is this?"));
}

/* In a child: the test is the service, and the owner of each slot in turn. */
static void
run_steal(void)
{
	const Bytes secret = BYTES_LITERAL("the token of the victim");
	MailboxRequest request;
	Mailbox *box;
	uint64_t id;
	int slot;
	pid_t victim = start(&slot, run_ask_and_end);

	mailbox_serve(CHANNEL);
	CHECK(waitpid(victim, NULL, 0) == victim);
	CHECK(mailbox_next(CHANNEL, &request) && request.slot == slot);
	control_reap_slot(slot);
	while (control_claim_slot() != slot)
		continue;

	/* the successor writes the id of the victim's request */
	box = &slot_page(slot)->mailboxes[CHANNEL];
	atomic_store(&box->request_id, request.id);
	mailbox_reply(CHANNEL, slot, request.id, secret);
	CHECK(atomic_load(&box->reply_id) != request.id);
	CHECK(memmem(control_subsystem(SUBSYSTEM_MAILBOXES),
				 mailbox_shmem_size(&sizes), secret.data, secret.len) == NULL);

	/* and the id of a request that the next owner will ask */
	id = (control_generation(slot) + 2) << 24 | 1;
	atomic_store(&box->request_id, id);
	/* its bit is set: the reply above found another request */
	CHECK(mailbox_has_more(CHANNEL));
	CHECK(!mailbox_next(CHANNEL, &request));
}

static void
test_responses_are_for_who_asked(void **state)
{
	int slot;
	pid_t all = start(&slot, run_steal);

	assert_ends_well(all, slot);
}

static void
run_ask_too_much(void)
{
	static const uint8_t request[MAILBOX_MAX_BYTES + 1];

	mailbox_send(CHANNEL, bytes_make(request, sizeof(request)));
}

/* An exit, and not a failed assertion: the release build has none. */
static void
test_request_that_does_not_fit(void **state)
{
	int slot;
	pid_t requester = start(&slot, run_ask_too_much);
	int status;

	assert_int_equal(waitpid(requester, &status, 0), requester);
	assert_true(WIFEXITED(status) && WEXITSTATUS(status) != 0);
	control_reap_slot(slot);
}

static void
run_send_after_forgery(void)
{
	atomic_store(&slot_page(control_own_slot())->mailboxes[CHANNEL].reply_bytes,
				 UINT32_MAX);
	mailbox_send(CHANNEL, BYTES_LITERAL("x"));
	CHECK(control_charged_bytes() == 1 + MAILBOX_MAX_BYTES);
}

/* A compromised backend can leave any length for the slot's next owner. */
static void
test_forged_length_has_a_bounded_charge(void **state)
{
	int slot;
	pid_t requester = start(&slot, run_send_after_forgery);

	assert_ends_well(requester, slot);
}

int
main(void)
{
#define WITH_AREA(test) cmocka_unit_test_setup_teardown(test, setup, teardown)
	const struct CMUnitTest tests[] = {
		WITH_AREA(test_requests_of_many),
		WITH_AREA(test_death_of_the_service),
		WITH_AREA(test_request_waits_for_a_service),
		WITH_AREA(test_death_of_a_requester),
		WITH_AREA(test_responses_are_for_who_asked),
		WITH_AREA(test_request_that_does_not_fit),
		WITH_AREA(test_forged_length_has_a_bounded_charge),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
