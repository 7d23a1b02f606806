package guest

import (
	"context"
	"time"

	"github.com/homeiac/homelab/agent/step"
	"github.com/homeiac/homelab/internal/k3s"
)

// startHooksTimeout is the timeout for checking and writing the start hooks.
const startHooksTimeout = 30 * time.Second

// AddStartHooks gives a node the start hooks unless it has them; see k3s.StartHooksScript. They apply from the
// next start of k3s, so the steps that lead to such a start call this. A failure is only a warning, because k3s works
// without them.
func AddStartHooks(ctx context.Context, sh *Shell, coming k3s.Role, e step.Emit) {
	ctx, cancel := context.WithTimeout(ctx, startHooksTimeout)
	defer cancel()

	res, err := sh.Run(ctx, k3s.HasStartHooksScript(coming), nil)
	switch {
	case err != nil:
	case res.Exit != k3s.HookDiffers:
		err = res.Check("check the k3s start hooks")
	default:
		err = e.Call(step.CallGuest, []string{"config", "shutdown"}, func() (int, error) {
			res, err := sh.Run(ctx, k3s.StartHooksScript(coming), nil)
			if err == nil {
				err = res.Check("write the k3s start hooks")
			}
			return res.Exit, err
		})
	}
	if err != nil {
		e.Warn("pods may not stop gracefully at shutdown, and may use different DNS servers than the guest; the setup is retried at the next restart\n" + err.Error())
	}
}
