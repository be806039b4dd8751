/*
 * auxlist.h
 *    The auxiliary processes: AUXILIARY(symbol, name, main function, longest
 *    pause, condition).
 *
 *  void main_fn(const AuxiliaryStart *start)   never returns
 *
 * A process that dies soon after its start is started again after a pause, which
 * grows up to this many milliseconds.  It is short where clients wait for the
 * process.
 *
 * The postmaster replaces any of them that stalls.  Clients are not served
 * properly without an essential one, so the member has its condition
 * (common/conditionlist.h) meanwhile.  The others have the condition 0.
 *
 * The name appears in log lines and, after "clav ", in top, which shows 15
 * bytes.  The tests' processes.py has these names too, to tell the processes
 * from backends.  No include guard: the list is expanded where it is needed.
 */
AUXILIARY(AUX_LESSOR, "lessor", LessorMain, 60000, CONDITION_LESSOR_STALLED)
AUXILIARY(AUX_COMPACTOR, "compactor", CompactorMain, 60000, 0)
AUXILIARY(AUX_SIGNER, "signer", SignerMain, 1000, CONDITION_SIGNER_STALLED)
AUXILIARY(AUX_VERIFIER, "verifier", VerifierMain, 1000, CONDITION_VERIFIER_STALLED)
AUXILIARY(AUX_AUTHENTICATOR, "authenticator", AuthenticatorMain, 1000, CONDITION_AUTHENTICATOR_STALLED)
AUXILIARY(AUX_LOGGER, "logger", LoggerMain, 1000, 0)
AUXILIARY(AUX_ADMIN_WORKER, "admin worker", AdminWorkerMain, 1000, 0)
