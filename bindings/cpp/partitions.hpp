}  // namespace detail

/// The options of a member in the run() of partitions.
struct MemberOptions {
    /// The size of this member's share, relative to the other members. It must be at least 1.
    std::uint32_t capacity = 1;
    /// Whether each member's share must be within one item of its exact proportion. The default
    /// division is only proportional on average, but moves fewer items. The option has no effect
    /// unless every member has it and lists the same items.
    bool even = false;
    /// Whether SIGTERM and SIGINT stop the run.
    bool stop_on_signals = false;
};

namespace detail {

/// Runs the work for each item, and carries its errors and exceptions across
/// pinfold_partitioner_run.
template <class Mode, class Work>
class Owning {
    static_assert(std::is_invocable_v<const Work&, const std::string&, const BasicTerm<Mode>&>,
                  "the work must accept (const std::string&, const Term&), and must not be a "
                  "mutable lambda, because several threads call it at once");

public:
    explicit Owning(const Work& work) : work_(work) {}

    Result<void> run(pinfold_client_t* client, const Text& path, const Text& id, const Texts& items,
                     const MemberOptions& from) {
        // The C struct would take 0 for the default.
        if (from.capacity == 0)
            return Error(PINFOLD_ERR_INVALID_ARGUMENT, "capacity is 0, but must be at least 1");
        pinfold_member_options_t options{};
        options.size = sizeof options;
        options.capacity = from.capacity;
        options.even = from.even;
        options.stop_on_signals = from.stop_on_signals;

        const auto status = pinfold_partitioner_run(client, path.c_str(), id.c_str(), items.data(),
                                                    items.size(), own, this, &options);
        if (status == PINFOLD_OK) return {};
        if (status == PINFOLD_ERR_INVALID_CALLBACK && exception_)
            std::rethrow_exception(exception_);
        return first_error(status);
    }

private:
    static pinfold_status_t own(void* data, const char* name, const pinfold_term_t* term) noexcept {
        Owning& self = *static_cast<Owning*>(data);
        const std::string item(name);
        const BasicTerm<Mode> held(*term);
        const WorkOutcome outcome = call_work(self.work_, item, held);

        const std::lock_guard<std::mutex> locked(self.mutex_);
        if (!self.exception_) self.exception_ = outcome.exception;
        if (!outcome.result) self.errors_.insert_or_assign(item, outcome.result.error());
        return outcome.result.status();
    }

    /// Returns the error that has ended the run. Only the library knows which errors have merely
    /// ended an ownership, so we take the item from its message.
    Error first_error(pinfold_status_t status) const {
        const std::string message = text(pinfold_last_message());
        for (const auto& [item, error] : errors_) {
            const std::string prefix = "the work for the item \"" + item + "\" failed: ";
            if (error.status() != status || message.rfind(prefix, 0) != 0) continue;
            const std::string named = error.what();
            const std::string reason = named.substr(named.find(' ') + 1);
            return Error(status, prefix + reason, error.path(), error.outcome(), error.op_index(),
                         error.cause());
        }
        return last_error(status);
    }

    const Work& work_;
    std::mutex mutex_;
    /// The first exception that is not an Error.
    std::exception_ptr exception_;
    /// The latest error of each item.
    std::map<std::string, Error> errors_;
};

